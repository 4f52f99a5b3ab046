package main

import (
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/internal/input"
)

func serveFlags() []cli.Flag {
	inUse := []string{"takeover", "reject", "share"}
	return slices.Concat(
		cli.FlagGroup("Common flags",
			cli.List("listen", []string{account.DefaultRelay}, "`URL` to listen on, as described above; may be repeated").IgnoreEnvWith("port"),
			cli.String("data", "", "`DIR` for stored messages, chats, files, cards and the identity "+
				"(default: the first of STATE_DIRECTORY, or one in sotto's configuration directory)").HoldsData(serve.HoldsData),
			cli.Bool("memory", "keep everything in memory instead, and lose it when the relay stops"),
			cli.Bool("demo", "serve a web page with chat, rooms and games at /demo/"),
			cli.Bool("file-links", "serve the page at /file/ on which browsers download what sotto share --link has stored"),
			cli.Bool("public-file-links", "let anybody who has a link of sotto share --link download its file, "+
				"also from a private relay; implies --file-links"),
			cli.String("files", "", "keep the contents of stored files in the bucket at `URL`, "+
				"as s3://BUCKET[/PREFIX][?endpoint=https://HOST]").Once(),
			cli.String("admin", "", "create a Unix socket for sotto admin as this `FILE`; only this user can open it"),
			cli.Config("config", "read flags from `FILE`, one NAME = VALUE per line; the command line and environment take precedence"),
		),
		cli.FlagGroup("Listeners and TLS",
			cli.String("port", "", "`PORT` of the default listeners, or 0 for a free one; cannot be combined with --listen").IgnoreEnvWith("listen").IgnoreEnvIf(isServiceLink),
			cli.String("tls-cert", "", "serve the default listeners with TLS and the certificate chain in this PEM `FILE`; --preset nowwx7 then uses ports 8443, 8444, 443 and 8445"),
			cli.String("tls-key", "", "PEM `FILE` with the private key of --tls-cert (default: the same file)"),
			cli.List("origin", nil, "allow browser connections only from pages at this `HOST` or https://HOST:PORT, or * for any; "+
				"may be repeated (default: any, but with cookies only the relay's own, unless there is a --preset)"),
			cli.List("trusted-proxy", nil, "trust proxies in this `CIDR` range to report client addresses; may be repeated"),
			cli.Bool("proxy-protocol", "expect a PROXY protocol header from trusted proxies, on every --listen"),
			cli.String("stun", "", "answer STUN over TCP at `HOST:PORT`, such as :3478, for direct paths between clients behind NATs; it must not be behind a proxy"),
		),
		cli.FlagGroup("Private relays", accessFlags()...),
		cli.FlagGroup("Limits",
			cli.List("limit", nil, "set a limit, as `NAME=VALUE`; may be repeated; see --help-limits").Choices(limitAssignments()...),
			cli.String("limits", "on", "`MODE` of the limits on rates and counts: on or off; those on memory always apply").Choices("on", "off"),
			cli.Bool("help-limits", "list the limits, their defaults and meanings"),
		),
		cli.FlagGroup("Monitoring and notifications",
			cli.String("metrics", "", "serve Prometheus metrics, profiles and health probes at `HOST:PORT`; keep it private"),
			cli.String("log-level", "info", "`LEVEL` of the log on standard error: debug, info, warn or error").Choices("debug", "info", "warn", "error"),
			cli.String("log-format", "text", "`FORMAT` of the log: text or json").Choices("text", "json"),
			cli.String("ready", "", "`FILE` to write the relay's key and URLs to, as JSON, when it accepts connections").HoldsData(func(string) bool { return false }),
			cli.String("push-contact", "", "send Web Push notifications, and give push services this `URL` of the operator, such as mailto:ops@example.org"),
			cli.List("push-allow", nil, "also push to this `HOST:PORT`, even over http or in a private network; may be repeated"),
			cli.String("wake-url", "", "post to `URL` when mail waits for a recipient who is not connected").Once(),
			cli.Bool("wake-entries", "also post to --wake-url when a log of the recipient's groups has a new entry"),
			cli.String("wake-secret-file", "", "also sign the requests to --wake-url with the Standard Webhooks secret (whsec_...) in `FILE`"),
		),
		cli.FlagGroup("Cluster (several processes that act as one relay)", clusterFlags()...),
		cli.FlagGroup("Mesh (links with independent relays)", meshFlags()...),
		cli.FlagGroup("Other systems' clients",
			cli.String("preset", "", "use the dialect, port and limits that clients of `SYSTEM` expect, on all network addresses: merk, brainstorm, crow or nowwx7; other flags override it").Choices(serve.PresetNames()...),
			cli.Bool("allow-v1", "admit the keys of --allow also with MERK-BREP's handshake v1, "+
				"which another relay can pass on (default: only with --preset merk)"),
			cli.String("contacts", "", "enable the mailbox for the keys in `FILE`, one per line, or for everyone with 'open'").Once(),
			cli.Bool("contacts-strict", "require mailbox recipients to be in --contacts as well"),
			cli.String("json-in-use", "takeover", "`POLICY` when a json address is already in use: takeover, reject or share").Choices(inUse...),
			cli.Bool("json-require-proof", "require json clients to prove possession of the keys they register"),
			cli.List("udp-trusted", nil, "lift the amplification limit for UDP clients in this `CIDR` range, in which nobody must be able to forge an address; may be repeated"),
			cli.String("blind-rotate", "open", "`POLICY` for who may rotate a key in the blind dialect: open or subscriber").Choices("open", "subscriber"),
			cli.String("audit", "", "write the blind dialect's audit log to `FILE`, one JSON object per line").Once(),
			cli.String("audit-log-path", "", "the same as --audit `FILE`").Once(),
		),
		cli.FlagGroup(cli.RareFlags,
			identityFlag("the relay's identity `FILE`, created if missing "+
				"(default: DIR/identity of --data; with --memory, a new one at each start)"),
			cli.Bool("quarantine", "move a damaged store in --data aside and report it, instead of refusing to start"),
			cli.Duration("drain", 30*time.Second, "longest `TIME` to keep sending queued messages at shutdown"),
			cli.Duration("keepalive", 0, "`TIME` between keepalive pings to clients, from 1s to 30s (default: 4s in a cluster, else 30s)"),
			cli.BoolOn("allow-cleartext", "accept unencrypted messages (the default); --allow-cleartext=false refuses them"),
			cli.String("brep-in-use", "takeover", "`POLICY` when a brep key that is connected logs in again: takeover, reject or share").Choices(inUse...),
			cli.Bool("no-logs", "keep no histories or rosters for groups"),
			cli.Bool("require-v2", "refuse clients that support only handshake v1"),
			cli.List("forget-v2", nil, "let the client with this `KEY` use handshake v1 again, until its next login with v2; may be repeated"),
			cli.Bool("presence-queries", "let any brep client ask whether another is connected here (linked relays always may)"),
			cli.List("demo-relay", nil, "`URL` of another relay that the demo page may connect to; may be repeated"),
		),
	)
}

// limitAssignments returns NAME= for each limit.
func limitAssignments() (all []string) {
	for _, name := range serve.LimitNames() {
		all = append(all, name+"=")
	}
	return all
}

// accessFlags are the flags of serve that make a relay private.
func accessFlags() []cli.Flag {
	return []cli.Flag{
		cli.Repeatable("allow", "make the relay private, and admit the keys in `FILE`, one per line"),
		cli.Repeatable("tokens", "make the relay private, and admit the tokens in `FILE`, one per line"),
		cli.Repeatable("jwt-key", "make the relay private, and admit JWTs signed for the public keys in `FILE` (PEM, JWK or JWKS)"),
		cli.Repeatable("jwt-secret", "make the relay private, and admit JWTs signed with the shared secret in `FILE`"),
		cli.String("jwks", "", "make the relay private, and admit JWTs signed for the keys at `URL`").Once(),
		cli.Repeatable("jwt-issuer", "admit only JWTs whose issuer (iss) is `NAME`"),
		cli.Repeatable("jwt-audience", "admit only JWTs whose audience (aud) includes `NAME` (default: only those without an audience)"),
		cli.Repeatable("jwt-claim", "admit only JWTs with the claim `NAME=VALUE`; values for the same NAME are alternatives").Merged(), // one more condition must not remove those of --config
		cli.Bool("jwt-deny-unlisted", "let a JWT use only the topics, rooms, games and blind keys that it lists"),
		cli.Bool("guests", "let the invitation links of users with a listed key or token admit their holders"),
	}
}

// meshFlags are those of serve that are about other relays.
func meshFlags() []cli.Flag {
	return []cli.Flag{
		cli.List("peer", nil, "`URL` of a relay to link with, or URL#KEY with its key in hex; may be repeated"),
		cli.List("connect", nil, "like --peer `URL`, but this relay may be at a private or loopback address"),
		cli.String("mesh", "", "admission `POLICY` for other relays: closed (only --peer and --mesh-allow) or open (default: closed if any mesh flag is set, otherwise no mesh)").Choices("closed", "open"),
		cli.String("mesh-allow", "", "`FILE` with the keys of relays that may link, one per line").Once(),
		cli.String("advertise", "", "`URL` at which other relays and clients reach this relay"),
		cli.Bool("mesh-private-addresses", "allow links to relays at private and loopback addresses"),
	}
}

// clusterFlags are the flags of serve that make a relay a node of a cluster.
func clusterFlags() []cli.Flag {
	return append(databaseFlags(),
		cli.String("cluster-nats", "", "`URL` of a NATS server that carries live traffic between the nodes (default: the database carries it)"),
		cli.String("cluster-node", "", "`NAME` of this node in logs and in sotto cluster status (default: the host name)"),
		cli.Duration("cluster-lease", 10*time.Second, "`TIME` after which the other nodes evict a silent one; at least 1s"),
		cli.Parsed("cluster-max-bytes", 16<<30, "approximate `SIZE` of all stored messages at which the cluster refuses more", input.Size).DefaultText("16GiB"),
	)
}

// isServiceLink reports whether SOTTO_PORT is the tcp://HOST:PORT that Kubernetes and Docker set for a
// service named sotto.
func isServiceLink(_ *cli.Context, value string) bool {
	return strings.HasPrefix(value, "tcp://") || strings.HasPrefix(value, "udp://")
}
