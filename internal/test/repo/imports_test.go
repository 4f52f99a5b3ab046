//go:build long || medium

package repo

import (
	"bytes"
	"encoding/json"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const module = "github.com/sotto-relay/sotto/"

// allowed says which packages of the project a package may import, beside
// internal/..., which all may. A trailing slash stands for everything below. A
// package that matches no key may import nothing; examples and cmd may import
// all. Test files are not counted.
var allowed = []struct {
	packages []string
	imports  []string
}{
	{[]string{"frame", "crypto/internal/curve", "transport", "inbox", "pubsub", "blob", "demo", "internal/"}, nil},
	{[]string{"crypto"}, []string{"crypto/internal/curve"}},
	{[]string{"internal/expiry", "internal/statelock", "internal/testenv/storetest"}, []string{"inbox"}},
	{[]string{"internal/testenv"}, []string{"crypto"}},
	{[]string{"internal/test/scenario"}, []string{"crypto", "inbox", "transport", "relay", "relay/"}},
	{[]string{"internal/testenv/faulty"}, []string{"blob", "inbox", "relay"}},
	{[]string{"internal/testenv/sim"}, []string{"inbox", "relay/node", "relay/relaytest", "transport"}},
	{[]string{"internal/testenv/storetest"}, []string{"frame"}},
	{[]string{"internal/testenv/cardflag"}, []string{"frame", "transport"}},
	{[]string{"internal/testenv/pushcount"}, []string{"crypto", "relay", "relay/webpush"}},
	{[]string{"internal/testenv/servetest"}, []string{"crypto", "relay/client", "transport"}},
	{[]string{"relay/dialect/mailbox/internal/ecma"}, nil},
	{[]string{"relay/dialect/mailbox"}, []string{"relay/dialect/mailbox/internal/ecma", "relay/internal/host"}},
	{[]string{"handshake"}, []string{"crypto", "frame"}},
	{[]string{"transport/ws", "transport/tcp", "transport/udp", "transport/pipe", "transport/transporttest",
		"transport/proxyproto", "transport/certs"}, []string{"transport"}},
	{[]string{"inbox/disk", "cluster", "inbox/inboxtest"}, []string{"inbox"}},
	{[]string{"inbox/disk", "blob/blobtest", "blob/s3"}, []string{"blob"}},
	{[]string{"blob", "blob/s3", "blob/internal/names"}, []string{"blob/internal/names"}},
	// transport/pipe is for Server.Dial: it imports the standard library alone.
	{[]string{"relay"}, []string{"transport", "transport/pipe", "inbox", "pubsub", "relay/msg", "relay/internal/"}},
	{[]string{"relay/msg"}, []string{"inbox"}},
	{[]string{"relay/internal/"}, []string{"transport", "inbox", "pubsub", "relay/msg", "relay/internal/ledger", "relay/internal/tasks"}},
	{[]string{"relay/internal/delivery", "relay/internal/fanout", "relay/internal/membership"}, []string{"relay/internal/sendq"}},
	{[]string{"relay/internal/clustered"}, []string{"relay/internal/sendq", "relay/internal/delivery", "relay/internal/fanout", "relay/internal/membership", "relay/internal/wake"}},
	{[]string{"relay/internal/", "relay/dialect/brep", "relay/dialect/mailbox"}, []string{"relay/internal/mirror"}},
	{[]string{"relay/internal/host"}, []string{"relay/internal/sendq", "relay/internal/logspace"}},
	{[]string{"relay/internal/delivery", "relay/internal/clustered", "relay/dialect/brep"}, []string{"relay/internal/standby"}},
	{[]string{"relay/internal/pool"}, []string{"relay/internal/sendq", "relay/internal/putretry"}},
	{[]string{"relay/internal/delivery", "relay/internal/host", "relay/dialect/brep"}, []string{"relay/internal/pool"}},
	{[]string{"internal/connwrite"}, []string{"transport"}},
	{[]string{"internal/poolstore"}, []string{"inbox"}},
	{[]string{"relay/metrics"}, []string{"inbox"}},
	{[]string{"internal/wire/poolwire"}, []string{"frame"}},
	{[]string{"relay/internal/logsource"}, []string{"crypto", "relay/internal/logspace"}},
	{[]string{"relay/internal/delivery", "relay/dialect/brep/internal/logstore"}, []string{"relay/internal/putretry"}},
	{[]string{"relay/internal/putretry"}, []string{"cluster"}},
	{[]string{"relay/admin", "relay/dialect/brep/internal/logstore"}, []string{"relay/internal/logsource"}},
	{[]string{"relay/admin", "relay/metrics", "relay/dialect/brep/internal/logstore"}, []string{"relay/internal/host", "relay/internal/logspace"}},
	{[]string{"relay/dialect/brep"}, []string{"relay/internal/host", "relay/dialect/brep/internal/logstore"}},
	{[]string{"relay/dialect/brep/internal/logstore"},
		[]string{"relay", "frame", "inbox", "crypto", "relay/internal/host", "relay/internal/membership", "relay/internal/sendq"}},
	{[]string{"relay", "relay/node", "relay/admin", "relay/internal/filestore", "relay/dialect/brep/internal/filesession"}, []string{"blob"}},
	{[]string{"relay/internal/host", "relay/admin", "relay/node", "relay/dialect/brep/internal/filesession"},
		[]string{"relay/internal/filestore"}},
	{[]string{"internal/ratelimit/fairshare"}, []string{"inbox"}},
	{[]string{"relay/dialect/brep"}, []string{"relay/dialect/brep/internal/filesession"}},
	{[]string{"relay/dialect/brep/internal/filesession"},
		[]string{"relay", "frame", "inbox", "crypto", "relay/internal/host", "relay/internal/logsource"}},
	{[]string{"internal/wire/fileframe", "internal/wire/cause"}, []string{"frame"}},
	{[]string{"relay/client/files"}, []string{"frame", "crypto", "relay/client", "relay/client/internal/exchange", "relay/client/internal/extension"}},
	{[]string{"relay/access"}, []string{"relay", "relay/policy", "crypto", "pubsub"}},
	{[]string{"relay/admin"}, []string{"relay", "inbox", "cluster", "crypto", "frame", "relay/dialect/jsonmsg"}},
	{[]string{"relay/dialect/jsonmsg"}, []string{"relay/internal/host"}},
	{[]string{"transport/transporttest"}, []string{"frame"}},
	{[]string{"relay/node"}, []string{"relay/admin"}},
	{[]string{"internal/adminsocket"}, []string{"relay", "relay/admin", "inbox", "crypto"}},
	{[]string{"relay/node"}, []string{"relay/internal/host", "relay/internal/publicfiles"}},
	{[]string{"relay/internal/publicfiles"}, []string{"relay", "crypto", "relay/internal/host", "relay/internal/filestore"}},
	{[]string{"relay/internal/brepletter"}, []string{"relay", "frame", "relay/internal/push"}},
	{[]string{"relay/node", "relay/webpush", "relay/dialect/brep"}, []string{"relay/internal/brepletter"}},
	{[]string{"relay/webhook", "relay/webpush"}, []string{"relay", "crypto"}},
	{[]string{"relay/webpush", "relay/internal/clustered", "relay/internal/host", "relay/dialect/brep"}, []string{"relay/internal/push"}},
	{[]string{"relay/dialect/brep"}, []string{"relay/internal/logsource"}},
	{[]string{"relay/internal/host", "relay/dialect/brep", "relay/admin"}, []string{"relay/internal/recordstore"}},
	{[]string{"relay/internal/host", "relay/dialect/brep", "relay/admin"}, []string{"relay/internal/guests"}},
	{[]string{"relay/client/internal/records"}, []string{
		"frame", "crypto", "relay/client/internal/exchange", "relay/client/internal/request", "relay/client/internal/store",
	}},
	{[]string{"relay/client/internal/groupdriver", "relay/client/internal/grouplinks"}, []string{"relay/client/internal/records"}},
	{[]string{"relay/client/push"}, []string{"frame", "crypto", "relay/client", "relay/client/history", "relay/client/internal/extension"}},
	{[]string{"relay/client/internal/extension"}, []string{"frame"}},
	{[]string{"relay/dialect/blind/audit"}, []string{"frame"}},
	{[]string{"relay/dialect/blind"}, []string{"relay", "frame", "transport", "inbox", "relay/dialect/blind/audit"}},
	{[]string{"relay/dialect/brep", "relay/dialect/jsonmsg", "relay/dialect/mailbox", "relay/policy", "mesh"},
		[]string{"relay", "frame", "transport", "inbox", "crypto", "handshake"}},
	{[]string{"mesh"}, []string{"mesh/internal/"}},
	{[]string{"mesh/internal/serial"}, nil},
	{[]string{"mesh/internal/linkframe"}, []string{"frame"}},
	{[]string{"mesh/internal/peering", "mesh/internal/locate", "mesh/internal/handoff", "mesh/internal/cards", "mesh/internal/channels", "mesh/internal/meshtest"},
		[]string{"relay", "frame", "transport", "inbox", "crypto", "handshake", "mesh/internal/linkframe", "mesh/internal/serial", "mesh/internal/peering"}},
	{[]string{"mesh/internal/handoff", "mesh/internal/cards"}, []string{"mesh/internal/locate"}},
	{[]string{"relay/client/brepconn"}, []string{"frame"}},
	{[]string{"internal/brepclient"}, []string{"frame", "transport", "crypto", "handshake", "relay/client/brepconn"}},
	{[]string{"relay/dialect/brep"}, []string{"relay/client/brepconn"}},
	{[]string{"relay/client"}, []string{"frame", "transport", "inbox", "pubsub", "crypto", "handshake", "relay/client/brepconn", "relay/client/internal/"}},
	{[]string{"relay/client/internal/groups"}, []string{"crypto", "relay/client/internal/exchange"}},
	{[]string{"relay/client/internal/groupdriver"}, []string{
		"frame", "crypto", "relay/client/internal/groups", "relay/client/internal/store", "relay/client/internal/e2ee", "relay/client/internal/exchange",
		"relay/client/internal/extension", "relay/client/internal/request", "relay/client/internal/subscription",
	}},
	{[]string{"relay/client/internal/grouptopics", "relay/client/internal/grouplinks"}, []string{
		"crypto", "relay/client/internal/groups", "relay/client/internal/groupdriver", "relay/client/internal/store", "relay/client/internal/exchange",
	}},
	{[]string{"relay/client/internal/grouptopics"}, []string{"relay/client/internal/subscription"}},
	{[]string{"relay/client/internal/grouplinks"}, []string{"relay/client/internal/invite"}},
	{[]string{"relay/client/internal/store"}, []string{"frame", "crypto", "inbox", "relay/client/internal/groups", "relay/client/internal/invite"}},
	{[]string{"relay/client/state"}, []string{"inbox", "relay/client/internal/store"}},
	{[]string{"relay/client/internal/invite"}, []string{"crypto", "relay/client/internal/groups"}},
	{[]string{"relay/client/internal/e2ee", "relay/client/internal/transfer", "relay/client/internal/outbox"}, []string{"frame", "crypto", "relay/client/internal/store"}},
	{
		[]string{"relay/client/internal/outbox", "relay/client/internal/extension", "relay/client/channel", "relay/client/history"},
		[]string{"relay/client/internal/drain"},
	},
	{[]string{"relay/client/internal/inbound"}, []string{
		"frame", "crypto", "relay/client/internal/drain", "relay/client/internal/outbox",
		"relay/client/internal/store", "handshake",
	}},
	{[]string{"relay/client/internal/drain", "relay/client/internal/mode"}, nil},
	{[]string{"relay/client/internal/extension"}, []string{"relay/client/internal/mode"}},
	{[]string{"relay/client/internal/connection"}, []string{
		"frame", "crypto", "handshake", "transport", "relay/client/brepconn", "relay/client/internal/inbound",
		"relay/client/internal/mode", "relay/client/internal/request", "relay/client/internal/store",
	}},
	{[]string{"relay/client/internal/cards"}, []string{
		"frame", "crypto", "relay/client/internal/connection", "relay/client/internal/e2ee", "relay/client/internal/mode",
		"relay/client/internal/records", "relay/client/internal/request",
	}},
	{[]string{"relay/client/internal/request"}, []string{"frame"}},
	{[]string{"relay/client/internal/subscription"}, []string{"frame", "crypto", "pubsub", "relay/client/internal/request"}},
	{[]string{"relay/client/internal/endpoint"}, []string{"frame", "crypto", "relay/client/internal/request"}},
	{[]string{"internal/wire/logs", "internal/wire/roster", "relay/client/internal/exchange"}, []string{"frame"}},
	{[]string{"internal/wire/filepart", "internal/wire/roster", "relay/client/internal/exchange"}, []string{"crypto"}},
	{[]string{"relay/client/internal/extension"}, []string{"crypto", "relay/client/internal/endpoint", "relay/client/internal/exchange", "relay/client/internal/store"}},
	{[]string{"relay/client/channel"}, []string{"frame", "crypto", "relay/client", "relay/client/internal/endpoint", "relay/client/internal/extension", "relay/client/channel/internal/"}},
	{[]string{"relay/client/channel/internal/routing"}, []string{"crypto", "relay/client"}},
	{[]string{"relay/client/channel/direct"}, []string{"frame", "crypto", "relay/client/channel", "relay/client/channel/internal/routing", "relay/client/internal/endpoint", "relay/client/internal/extension"}},
	{[]string{"relay/client/internal/exchange"}, []string{"relay/client/internal/request"}},
	{[]string{"relay/client/history"}, []string{"frame", "crypto", "relay/client", "relay/client/internal/exchange", "relay/client/internal/extension", "relay/client/internal/store"}},
	{[]string{"relay/client/chat"}, []string{
		"crypto", "frame", "relay/client", "relay/client/files", "relay/client/history", "relay/client/internal/extension",
	}},
	{[]string{"relay/client/service"}, []string{
		"crypto", "relay/client", "relay/client/channel", "relay/client/internal/drain", "relay/client/internal/extension",
	}},
	{[]string{"relay/client/pairing"}, []string{"frame", "crypto", "relay/client", "relay/client/channel", "relay/client/internal/endpoint", "relay/client/internal/extension"}},
	{[]string{"relay/client/channel/internal/protocol"}, []string{"frame", "crypto"}},
	{[]string{"internal/brepstore"}, []string{"crypto", "frame", "inbox"}},
	{[]string{"relay/client/dial"}, []string{"relay/client", "relay/client/brepconn", "crypto", "handshake", "transport", "transport/ws", "transport/tcp"}},
	{[]string{"relay/metrics"}, []string{"relay", "mesh", "transport/udp"}},
	{[]string{"relay/node"}, []string{"relay", "relay/dialect/", "mesh", "crypto", "frame", "inbox",
		"transport", "transport/ws", "transport/tcp", "transport/udp", "transport/pipe", "transport/proxyproto"}},
	{[]string{"relay/relaytest"}, []string{"relay", "transport", "transport/pipe", "inbox", "blob", "crypto", "relay/dialect/brep", "relay/client"}},
	{[]string{"cluster/postgres", "cluster/clustertest", "cluster/nats"}, []string{"cluster", "inbox"}},
	{[]string{"cluster/nats"}, []string{"crypto"}},
	{[]string{"relay", "relay/internal/", "relay/node"}, []string{"cluster"}},
	{[]string{"examples/", "cmd/"}, []string{""}},
}

// linked says which modules of others a program links with a package. A
// package that is missing here links none.
var linked = map[string][]string{
	// Pebble and what it brings.
	"inbox/disk": {
		"github.com/DataDog/zstd", "github.com/RaduBerinde/axisds", "github.com/RaduBerinde/btreemap",
		"github.com/beorn7/perks", "github.com/cespare/xxhash/v2", "github.com/cockroachdb/crlib",
		"github.com/cockroachdb/errors", "github.com/cockroachdb/logtags", "github.com/cockroachdb/pebble/v2",
		"github.com/cockroachdb/redact", "github.com/cockroachdb/swiss", "github.com/cockroachdb/tokenbucket",
		"github.com/getsentry/sentry-go", "github.com/gogo/protobuf", "github.com/golang/snappy",
		"github.com/klauspost/compress", "github.com/kr/pretty", "github.com/kr/text", "github.com/minio/minlz",
		"github.com/munnerz/goautoneg", "github.com/pkg/errors", "github.com/prometheus/client_golang",
		"github.com/prometheus/client_model", "github.com/prometheus/common", "github.com/prometheus/procfs",
		"github.com/rogpeppe/go-internal", "golang.org/x/exp", "golang.org/x/sys", "golang.org/x/text",
		"google.golang.org/protobuf",
	},
	"relay":                 {"golang.org/x/time"},
	"relay/dialect/blind":   {"golang.org/x/time"},
	"relay/dialect/jsonmsg": {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"relay/dialect/mailbox": {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"mesh":                  {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"transport/udp":         {"golang.org/x/net", "golang.org/x/sys"},
	"relay/client":          {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"relay/dialect/brep":    {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"relay/policy":          {"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/time"},
	"relay/metrics": {
		"github.com/beorn7/perks", "github.com/cespare/xxhash/v2", "github.com/munnerz/goautoneg",
		"github.com/prometheus/client_golang", "github.com/prometheus/client_model", "github.com/prometheus/common",
		"github.com/prometheus/procfs", "golang.org/x/sys", "golang.org/x/time", "google.golang.org/protobuf",
		"filippo.io/edwards25519", "golang.org/x/crypto", "golang.org/x/net",
	},
	"relay/node": {
		"filippo.io/edwards25519", "github.com/gorilla/websocket", "github.com/pires/go-proxyproto",
		"github.com/pion/dtls/v3", "github.com/pion/logging", "github.com/pion/stun/v4", "github.com/pion/transport/v5", "github.com/wlynxg/anet",
		"golang.org/x/crypto", "golang.org/x/net", "golang.org/x/sys", "golang.org/x/time",
	},
	"cluster/nats": {
		"filippo.io/edwards25519", "github.com/klauspost/compress", "github.com/nats-io/nats.go",
		"github.com/nats-io/nkeys", "github.com/nats-io/nuid", "golang.org/x/crypto", "golang.org/x/sys",
	},
	"blob/s3": {
		"github.com/cespare/xxhash/v2", "github.com/dustin/go-humanize", "github.com/google/uuid", "github.com/klauspost/compress",
		"github.com/klauspost/cpuid/v2", "github.com/klauspost/crc32", "github.com/minio/crc64nvme", "github.com/minio/md5-simd",
		"github.com/minio/minio-go/v7", "github.com/philhofer/fwd", "github.com/rs/xid", "github.com/tinylib/msgp",
		"github.com/zeebo/xxh3", "go.yaml.in/yaml/v3", "golang.org/x/crypto", "golang.org/x/net",
		"golang.org/x/sys", "golang.org/x/text", "gopkg.in/ini.v1",
	},
	"cluster/postgres": {
		"github.com/jackc/pgpassfile", "github.com/jackc/pgservicefile", "github.com/jackc/pgx/v5",
		"github.com/jackc/puddle/v2", "golang.org/x/sync", "golang.org/x/text",
	},
	"internal/stun": {
		"github.com/pion/dtls/v3", "github.com/pion/logging", "github.com/pion/stun/v4", "github.com/pion/transport/v5",
		"github.com/wlynxg/anet", "golang.org/x/crypto", "golang.org/x/sys",
	},
	"internal/terminal":     {"golang.org/x/sys", "golang.org/x/term"},
	"transport/certs":       {"golang.org/x/crypto", "golang.org/x/net", "golang.org/x/text"},
	"transport/proxyproto":  {"github.com/pires/go-proxyproto"},
	"transport/ws":          {"github.com/gorilla/websocket", "golang.org/x/net"},
	"handshake":             {"filippo.io/edwards25519", "golang.org/x/crypto"},
	"crypto/internal/curve": {"filippo.io/edwards25519"},
	"crypto":                {"filippo.io/edwards25519", "golang.org/x/crypto"},
}

func init() {
	for _, part := range []string{"peering", "locate", "handoff", "cards", "channels"} {
		linked["mesh/internal/"+part] = linked["mesh"]
	}
	linked["relay/internal/admit"], linked["relay/internal/delivery"] = linked["relay"], linked["relay"]
	linked["relay/internal/clustered"], linked["relay/internal/wake"] = linked["relay"], linked["relay"]
	linked["relay/webhook"], linked["relay/admin"] = linked["relay/policy"], linked["relay/policy"]
	linked["internal/adminsocket"] = linked["relay/admin"]
	linked["relay/access"] = append([]string{"github.com/go-jose/go-jose/v4"}, linked["relay/policy"]...)
	linked["relay/webpush"], linked["relay/internal/push"], linked["relay/client/push"] = linked["relay/policy"], linked["relay"], linked["relay/client"]
	linked["relay/internal/host"], linked["relay/internal/brepletter"] = linked["relay"], linked["relay"]
	linked["relay/internal/logsource"] = linked["crypto"]
	linked["relay/client/internal/records"] = linked["crypto"]
	linked["relay/client/internal/inbound"] = linked["crypto"]
	linked["relay/dialect/brep/internal/logstore"] = linked["relay/dialect/brep"]
	linked["relay/client/channel"], linked["relay/client/channel/internal/routing"] = linked["relay/client"], linked["relay/client"]
	linked["relay/client/channel/direct"] = append([]string{"filippo.io/edwards25519", "golang.org/x/time"}, linked["internal/stun"]...)
	linked["relay/client/history"], linked["relay/client/files"] = linked["relay/client"], linked["relay/client"]
	linked["relay/client/internal/connection"] = linked["relay/client"]
	linked["relay/client/internal/cards"] = linked["relay/client"]
	linked["relay/client/chat"] = linked["relay/client"]
	linked["relay/client/service"] = linked["relay/client"]
	linked["relay/dialect/brep/internal/filesession"] = linked["relay/dialect/brep"]
	linked["relay/internal/publicfiles"] = linked["relay/dialect/brep"]
	linked["relay/client/pairing"] = append([]string{"github.com/gtank/ristretto255"}, linked["relay/client"]...)
	linked["relay/client/state"] = append([]string{"github.com/gofrs/flock", "golang.org/x/sys"}, linked["crypto"]...)
	linked["relay/client/dial"] = slices.Concat(linked["relay/client"], linked["transport/ws"])
	for _, part := range []string{"internal/store", "internal/groups", "internal/groupdriver", "internal/grouptopics", "internal/grouplinks", "internal/invite", "internal/e2ee", "internal/transfer", "internal/outbox", "internal/subscription", "internal/endpoint", "internal/exchange", "internal/extension", "channel/internal/protocol"} {
		linked["relay/client/"+part] = linked["crypto"]
	}
	linked["internal/brepstore"], linked["internal/wire/roster"] = linked["crypto"], linked["crypto"]
	linked["internal/wire/filepart"], linked["internal/brepclient"] = linked["crypto"], linked["crypto"]
}

// memoryModules find the memory limit. They come with package inbox, in addition to linked.
var memoryModules = []string{"github.com/KimMachineGun/automemlimit", "github.com/pbnjay/memory"}

// textModule decodes UTF-16. It comes with package internal/input, in addition to linked.
const textModule = "golang.org/x/text"

// owners says who alone may import a module. Spaces separate several packages.
var owners = map[string]string{
	"github.com/gorilla/websocket":     "transport/ws",
	"github.com/cockroachdb/pebble/v2": "inbox/disk",
	"golang.org/x/net/proxy":           "transport/ws",
	"golang.org/x/net/ipv4":            "transport/udp",
	"golang.org/x/text/encoding":       "internal/input",
	"golang.org/x/sys":                 "transport/udp relay/client/channel/direct cmd/sotto/internal/archive internal/terminal",
	"github.com/nats-io/nats.go":       "cluster/nats",
	"github.com/jackc/pgx/v5":          "cluster/postgres",
	"github.com/minio/minio-go/v7":     "blob/s3 internal/testenv/s3test",
	"github.com/go-jose/go-jose/v4":    "relay/access",
	"github.com/pires/go-proxyproto":   "transport/proxyproto",
	"golang.org/x/term":                "internal/terminal examples/chat",
	"github.com/gtank/ristretto255":    "relay/client/pairing",
	"github.com/pion/stun/v4":          "internal/stun",
	"github.com/gofrs/flock":           "cmd/sotto/internal/filelock relay/client/state",
	"github.com/klauspost/compress":    "cmd/sotto/internal/share",
	"github.com/urfave/cli/v3":         "cmd/sotto/internal/cli",
	"github.com/boombuler/barcode":     "cmd/sotto/internal/meet",

	"github.com/KimMachineGun/automemlimit": "internal/memlimit",
}

// blind are the packages that reach no cryptography, and nothing that does.
var blind = []string{"relay", "relay/dialect/blind", "relay/dialect/blind/audit"}

type pkg struct {
	ImportPath string
	Doc        string
	Imports    []string
	Deps       []string
	Module     *struct {
		Path string
		Main bool
	}
}

var goList = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Doc,Imports,Deps,Module", "-deps", "./...")
	cmd.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=1") // the tables are for this platform
	cmd.Dir, cmd.Stderr = root, os.Stderr
	return cmd.Output()
})

// list returns our packages by their names within the module, and all packages by their paths.
func list(t *testing.T) (ours, all map[string]*pkg) {
	t.Helper()
	out, err := goList()
	require.NoError(t, err)
	ours, all = make(map[string]*pkg), make(map[string]*pkg)
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		p := new(pkg)
		require.NoError(t, d.Decode(p))
		all[p.ImportPath] = p
		if name, ok := strings.CutPrefix(p.ImportPath, module); ok {
			ours[name] = p
		}
	}
	return ours, all
}

func matches(pattern, name string) bool {
	return pattern == name || pattern == "" || strings.HasSuffix(pattern, "/") && strings.HasPrefix(name, pattern)
}

func TestTable(t *testing.T) {
	t.Parallel()
	packages, _ := list(t)
	for name, p := range packages {
		var may []string
		known := false
		for _, rule := range allowed {
			if slices.ContainsFunc(rule.packages, func(pattern string) bool { return matches(pattern, name) }) {
				may, known = append(may, rule.imports...), true
			}
		}
		assert.True(t, known, "%s is not in the table", name)
		for _, imp := range p.Imports {
			if imp, ours := strings.CutPrefix(imp, module); ours && !strings.HasPrefix(imp, "internal/") {
				assert.True(t, slices.ContainsFunc(may, func(pattern string) bool { return matches(pattern, imp) }),
					"%s may not import %s", name, imp)
				continue
			}
			for mod, owner := range owners {
				if imp == mod || strings.HasPrefix(imp, mod+"/") {
					isOwner := func(owner string) bool { return strings.HasSuffix(name, owner) }
					assert.True(t, slices.ContainsFunc(strings.Fields(owner), isOwner), "%s may not import %s", name, imp)
				}
			}
		}
	}
}

// TestArchitecture checks that every package has a comment, and that ARCHITECTURE.md names each one
// that others can import, by its path or the end of it.
func TestArchitecture(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../ARCHITECTURE.md")
	require.NoError(t, err)
	packages, _ := list(t)
	for name, p := range packages {
		if strings.HasPrefix(name, "examples/") {
			continue
		}
		assert.NotEmpty(t, p.Doc, "%s has no package comment", name)
		if strings.Contains(name, "internal/") {
			continue
		}
		found := false
		for end := name; end != "" && !found; _, end, _ = strings.Cut(end, "/") {
			found = bytes.Contains(page, []byte("`"+end+"`"))
		}
		assert.True(t, found, name)
	}
}

func TestBlind(t *testing.T) {
	t.Parallel()
	packages, _ := list(t)
	for _, name := range blind {
		for _, dep := range packages[name].Deps {
			assert.False(t, isCrypto(dep), "%s reaches %s", name, dep)
		}
	}
}

func TestClientDoesNotLinkTheServer(t *testing.T) {
	t.Parallel()
	packages, _ := list(t)
	deps := packages["relay/client"].Deps
	require.Contains(t, deps, module+"relay/client/brepconn")
	assert.NotContains(t, deps, module+"relay")
	assert.NotContains(t, deps, module+"relay/dialect/brep")
}

// The README's client imports these packages. The count includes sotto itself.
func TestClientWithStoreLinksFewModules(t *testing.T) {
	t.Parallel()
	packages, all := list(t)
	modules := make(map[string]bool)
	for _, name := range []string{"crypto", "relay/client", "relay/client/dial", "relay/client/state"} {
		for _, dep := range packages[name].Deps {
			if m := all[dep].Module; m != nil {
				modules[m.Path] = true
			}
		}
	}
	assert.Contains(t, modules, "github.com/gofrs/flock")
	assert.LessOrEqual(t, len(modules), 12, "%v", modules)
}

func TestDirectPathsAreLinkedOnlyOnRequest(t *testing.T) {
	t.Parallel()
	packages, _ := list(t)
	require.Contains(t, packages["relay/client/channel/direct"].Deps, module+"internal/stun")
	for _, name := range []string{"relay/client/channel", "relay/client/pairing", "relay/client/dial"} {
		assert.NotContains(t, packages[name].Deps, module+"relay/client/channel/direct", name)
		assert.NotContains(t, packages[name].Deps, module+"internal/stun", name)
	}
}

func isCrypto(path string) bool {
	ours, _ := strings.CutPrefix(path, module)
	return ours == "crypto" || strings.HasPrefix(ours, "crypto/") ||
		strings.HasPrefix(path, "golang.org/x/crypto") || strings.HasPrefix(path, "filippo.io/") ||
		path == "net/http" || path == "expvar"
}

func TestLinked(t *testing.T) {
	t.Parallel()
	packages, deps := list(t)
	for name, p := range packages {
		if strings.HasPrefix(name, "cmd/") || strings.HasPrefix(name, "examples/") || strings.Contains(name, "test") {
			continue
		}
		var mods []string
		for _, dep := range p.Deps {
			if m := deps[dep].Module; m != nil && !m.Main && !slices.Contains(mods, m.Path) {
				mods = append(mods, m.Path)
			}
		}
		want := linked[name]
		if name == "internal/memlimit" || slices.Contains(p.Deps, module+"inbox") || name == "inbox" {
			want = slices.Concat(want, memoryModules)
		}
		readsText := name == "internal/input" || slices.Contains(p.Deps, module+"internal/input")
		if readsText && !slices.Contains(want, textModule) {
			want = slices.Concat(want, []string{textModule})
		}
		assert.ElementsMatch(t, want, mods, "modules that %s links", name)
	}
}

// testModules are the small modules that the tests of an importable package may use, beside those that relay/node links.
var testModules = []string{
	"github.com/stretchr/testify", "go.yaml.in/yaml/v3", "go.uber.org/goleak",
	"github.com/go-jose/go-jose/v4", "github.com/gtank/ristretto255", "github.com/gofrs/flock",
}

// go mod tidy downloads what the tests of every imported package need, even if the import is indirect. A test that needs
// a large module therefore belongs in a package that nobody imports, such as relay/internal/test/storage.
func TestTestsBringNoLargeModule(t *testing.T) {
	t.Parallel()
	packages, all := list(t)
	for _, name := range importable(packages) {
		may := slices.Concat(linked[name], linked["relay/node"], memoryModules, []string{textModule}, testModules)
		files, err := filepath.Glob(filepath.Join(root, name, "*_test.go"))
		require.NoError(t, err)
		for _, file := range files {
			for _, imp := range importsOf(t, file) {
				reached := []string{imp}
				if p := all[imp]; p != nil {
					reached = append(reached, p.Deps...)
				}
				if i := slices.IndexFunc(reached, func(path string) bool { return isOutside(path, may) }); i >= 0 {
					t.Errorf("%s/%s imports %s, so importers of %[1]s download %[4]s", name, filepath.Base(file), imp, reached[i])
				}
			}
		}
	}
}

var notPublic = regexp.MustCompile(`^(cmd|examples)/|(^|/)internal(/|$)`)

// importable returns the names of the packages that a program of another module can import, directly or not.
func importable(packages map[string]*pkg) []string {
	var names []string
	for name, p := range packages {
		if notPublic.MatchString(name) {
			continue
		}
		names = append(names, name)
		for _, dep := range p.Deps {
			if dep, ours := strings.CutPrefix(dep, module); ours {
				names = append(names, dep)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// importsOf returns the imports of a file, whatever its build constraints are. go mod tidy ignores those too.
func importsOf(t *testing.T, file string) (paths []string) {
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
	require.NoError(t, err)
	for _, imp := range parsed.Imports {
		paths = append(paths, strings.Trim(imp.Path.Value, `"`))
	}
	return paths
}

// isOutside reports whether a package belongs neither to the standard library, nor to sotto, nor to one of the modules.
func isOutside(path string, modules []string) bool {
	host, _, _ := strings.Cut(path, "/")
	if !strings.Contains(host, ".") || strings.HasPrefix(path, module) {
		return false
	}
	return !slices.ContainsFunc(modules, func(m string) bool { return strings.HasPrefix(path+"/", m+"/") })
}
