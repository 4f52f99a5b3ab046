package groups

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

var traceFile = flag.String("traces", "", "write the steps of the simulations to this file, for the SDK to replay")

// TestTraces writes one JSON object on each line:
//
//	{"roster": {…}}                                           defines a roster, which later lines name by its id
//	{"start": client, "session": …, "secondary": …, "state": …}  replaces a session's machine
//	{"step": client, "session": …, "named": …, "env": …, "event": …, "output": …, "state": …, "holding": …, "inSync": …, "err": …}
//
// named says whether the machine has the group's owner and ID before the step, and state is present if
// output.store is. Values have the names of the Go fields with a lower-case initial, and zero values are
// omitted. Events and effects also have a "type". A public key is its first byte in hex, and a roster's ID its first
// two; the rest is zero. A reference to a roster ends in "+" if it has its key block. A group key is "epoch:number",
// a log key its number, and an error the name of its variable or type, or else "other".
func TestTraces(t *testing.T) {
	if *traceFile == "" {
		t.Skip("needs -traces")
	}
	f, err := os.Create(*traceFile)
	require.NoError(t, err)
	out := bufio.NewWriter(f)
	firstSeed := testenv.Seed(t)
	seeds := slices.Clone(rareSeeds)
	for i := range min(simulationCount(), 200) {
		seeds = append(seeds, firstSeed+uint64(i))
	}
	for _, seed := range seeds {
		problem := simulate(seed, &trace{out: out, defined: make(map[[16]byte]bool)})
		require.Empty(t, problem)
	}
	require.NoError(t, out.Flush())
	require.NoError(t, f.Close())
}

// A trace writes the steps of one simulation. A nil trace writes nothing.
type trace struct {
	out     *bufio.Writer
	defined map[[16]byte]bool
}

func sessionOf(c *client) string { return fmt.Sprintf("%p", c) }

func (t *trace) start(c *client) {
	if t != nil {
		t.write(map[string]any{"start": c.key, "session": sessionOf(c), "secondary": c.secondary, "state": c.stored})
	}
}

func (t *trace) step(c *client, named bool, e Event, out Output) {
	if t == nil {
		return
	}
	m := c.machine
	line := map[string]any{
		"step": c.key, "session": sessionOf(c), "named": named, "env": c.env, "event": e, "output": out,
		"holding": m.Holding(), "inSync": m.InSync(), "err": m.Err(),
	}
	if out.Store {
		line["state"] = m.State
	}
	t.write(line)
}

func (t *trace) write(line map[string]any) {
	e := &encoder{define: func(r *roster.Roster) {
		if !t.defined[r.ID] {
			t.defined[r.ID] = true
			fmt.Fprintf(t.out, "{\"roster\":%s}\n", encode(*withoutBlock(r), false))
		}
	}}
	for name, v := range line {
		line[name] = e.value(reflect.ValueOf(v))
	}
	b, _ := json.Marshal(line)
	fmt.Fprintf(t.out, "%s\n", b)
}

// encode returns a value as JSON. With brief, rosters are summarized for a reader instead of named.
func encode(v any, brief bool) []byte {
	b, _ := json.Marshal((&encoder{brief: brief, define: func(*roster.Roster) {}}).value(reflect.ValueOf(v)))
	return b
}

type encoder struct {
	brief  bool
	define func(*roster.Roster)
}

var errorNames = map[error]string{
	ErrNoKey: "ErrNoKey", ErrRemoved: "ErrRemoved", ErrNotOwner: "ErrNotOwner", ErrKeyLost: "ErrKeyLost", ErrNotHosted: "ErrNotHosted",
	ErrBehind: "ErrBehind", ErrOtherRelay: "ErrOtherRelay", ErrOutrun: "ErrOutrun", ErrTooLarge: "ErrTooLarge", ErrAdminUnlisted: "ErrAdminUnlisted",
	ErrRemovesOwner: "ErrRemovesOwner", ErrOwnerLeaves: "ErrOwnerLeaves", ErrSerialUsedUp: "ErrSerialUsedUp", ErrInvalidLetter: "ErrInvalidLetter",
	ErrDisconnected: "ErrDisconnected", ErrUnsupported: "ErrUnsupported", ErrNewEpoch: "ErrNewEpoch", ErrLosesLogs: "ErrLosesLogs",
}

func (e *encoder) value(v reflect.Value) any {
	if !v.IsValid() || (v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface) && v.IsNil() {
		return nil
	}
	switch x := v.Interface().(type) {
	case *ConflictError, *EpochError:
		return reflect.TypeOf(x).Elem().Name()
	case error:
		if name, ok := errorNames[x]; ok {
			return name
		}
		return "other"
	case crypto.PublicKey:
		return fmt.Sprintf("%02x", x[0])
	case crypto.GroupID:
		return fmt.Sprintf("%02x", x[0])
	case [16]byte:
		return fmt.Sprintf("%x", x[:2])
	case roster.LogKey:
		return int(x[30])<<8 | int(x[31])
	case *crypto.GroupKey:
		return fmt.Sprint(x.Epoch(), ":", e.value(reflect.ValueOf(logKeyOf(x)[0].Key)))
	case *roster.Roster:
		return e.roster(x)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return e.value(v.Elem())
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = e.value(v.Index(i))
		}
		return list
	case reflect.Struct:
		return e.object(v)
	}
	return v.Interface()
}

func (e *encoder) roster(r *roster.Roster) string {
	e.define(r)
	name := fmt.Sprintf("%x", r.ID[:2]) + strings.Repeat("+", len(r.KeyBlock))
	if e.brief {
		name += fmt.Sprintf("(after %x by %02x, %d.%d, epoch %d, relay %02x, admins %s,", r.Previous[:2], r.Signer[0], r.Admins.Serial, r.Serial, r.Epoch, r.Relay[0], encode(r.Admins.Keys, true))
		for _, m := range r.Members {
			name += fmt.Sprintf(" %02x@%d", m.Key[0], m.Since)
		}
		name = strings.ReplaceAll(name, `"`, "") + ")"
	}
	return name
}

func (e *encoder) object(v reflect.Value) map[string]any {
	object := make(map[string]any)
	switch v.Interface().(type) {
	case Event, Effect:
		object["type"] = v.Type().Name()
	}
	for field, value := range v.Fields() {
		if !field.IsExported() || value.IsZero() || value.Kind() == reflect.Slice && value.Len() == 0 {
			continue
		}
		name, encoded := strings.ToLower(field.Name[:1])+field.Name[1:], e.value(value)
		if name == "iD" {
			name = "id"
		}
		if inner, isObject := encoded.(map[string]any); !isObject || len(inner) > 0 {
			object[name] = encoded
		}
	}
	return object
}
