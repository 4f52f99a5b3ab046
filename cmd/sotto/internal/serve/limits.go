package serve

import (
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/input"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport/udp"
)

// Limits holds the values of --limit and --limits. Zero means the default.
type Limits struct {
	Relay    relay.Limits
	dialects map[string]*relay.DialectLimits
	datagram udp.Options
	json     jsonmsg.Dialect // only the limits that relay.Limits lacks
	blind    blind.Dialect   // likewise

	// These replace MessageBytes, which also counts the frame's header or the channel byte.
	brepPayload, blindFrame int

	storeBytes, storeReserve int64
	storeMessages            int

	noFiles bool // file-ttl is 0
}

func newLimits() *Limits {
	l := &Limits{dialects: make(map[string]*relay.DialectLimits)}
	for _, d := range dialects {
		l.dialects[d.Name()] = new(relay.DialectLimits)
	}
	return l
}

// defaultLimits returns the defaults of package relay and of the dialects.
func defaultLimits() *Limits {
	l := &Limits{Relay: relay.Limits{}.WithDefaults(), dialects: make(map[string]*relay.DialectLimits)}
	for _, d := range dialects {
		of := l.Relay.ForDialect(d)
		l.dialects[d.Name()] = &of
	}
	l.brepPayload = l.dialects["brep"].MessageBytes - frame.BrepHeaderSize
	l.dialects["brep"].InboxTTL = expiry.Lasting // of sealed letters
	l.blindFrame = l.dialects["blind"].MessageBytes - blindChannel
	l.datagram = udp.Options{SourceRate: 50, PaceRate: 50, IdleTimeout: 5 * time.Minute}
	l.json = jsonmsg.Dialect{NameBytes: frame.MaxName, DatagramBytes: 16 << 10, Aliases: 1_000_000, AliasesPerSource: 1_000, AliasTTL: 90 * 24 * time.Hour}
	l.blind = blind.Dialect{KeyBytes: blind.DefaultKeyBytes, Grace: blind.DefaultGrace}
	return l
}

// blindChannel is the size of the channel byte that precedes a blind frame.
const blindChannel = 1

// ParseLimits reads the values of --limits and --limit.
func ParseLimits(all string, settings []string) (*Limits, error) {
	l := newLimits()
	switch on, err := input.Bool(all); {
	case err != nil:
		return nil, fmt.Errorf("--limits must be on or off, not %q", all)
	case !on:
		const none = 1_000_000 // package udp has no value for unlimited
		l.Relay = relay.MaxLimits()
		l.datagram = udp.Options{SourceRate: none, PaceRate: none}
	}
	for _, s := range settings {
		name, value, ok := strings.Cut(s, "=")
		if !ok {
			return nil, fmt.Errorf("--limit requires NAME=VALUE, not %q", s)
		}
		if err := l.set(input.Word(name), input.Unquote(value)); err != nil {
			return nil, err
		}
	}
	if l.brepPayload > 0 {
		l.dialects["brep"].MessageBytes = frame.BrepHeaderSize + l.brepPayload
	}
	if l.blindFrame > 0 {
		l.dialects["blind"].MessageBytes = l.blindFrame + blindChannel
	}
	l.Relay.Dialects = make(map[string]relay.DialectLimits)
	for name, of := range l.dialects {
		l.Relay.Dialects[name] = *of
	}
	return l, checkBursts(l.Relay)
}

// checkBursts refuses a burst that the largest json message would never pass. The other
// dialects delay such a message instead.
func checkBursts(l relay.Limits) error {
	if of := l.WithDefaults().ForDialect(jsonmsg.Dialect{}); of.ByteRate > 0 && of.MessageBytes > of.ByteBurst {
		return fmt.Errorf("--limit json-byte-burst is %d, but must be at least %d for the largest message to pass", of.ByteBurst, of.MessageBytes)
	}
	return nil
}

func (l *Limits) set(name, value string) error {
	if name == "file-ttl" {
		ttl, err := input.Duration(value)
		if l.noFiles = err == nil && ttl == 0; l.noFiles {
			l.Relay.FileTTL = expiry.BriefFiles // an explicit lifetime keeps stored files from being extended
			return nil
		}
	}
	for _, t := range limitTable() {
		if t.name != name {
			continue
		}
		if err := parseLimit(t.at(l), value, t.isSize()); err != nil {
			return fmt.Errorf("--limit %s: invalid value %q: %w", name, value, err)
		}
		return nil
	}
	return fmt.Errorf("--limit %s is unknown; the nearest is %s, and sotto serve --help-limits lists all", name, input.Nearest(name, LimitNames()))
}

// parseLimit sets what at points to. It refuses zero, which a server takes for the default.
func parseLimit(at any, value string, isSize bool) (err error) {
	parseInt := input.Int
	if isSize {
		parseInt = input.Size
	}
	var n int64
	positive := true
	switch at := at.(type) {
	case *int:
		if n, err = parseInt(value); n > math.MaxInt32 {
			return errors.New("it must be at most 2147483647")
		}
		*at, positive = int(n), n > 0
	case *int64:
		*at, err = parseInt(value)
		positive = *at > 0
	case *float64: // a rate
		value = strings.TrimSuffix(value, "/s")
		if *at, err = input.Float(value); err != nil && isSize {
			n, err = input.Size(value)
			*at = float64(n)
		}
		positive = *at > 0
	case *time.Duration:
		*at, err = input.Duration(value)
		positive = *at > 0
	case *bool:
		*at, err = input.Bool(value)
	}
	if err == nil && !positive {
		return errors.New("it must be greater than 0")
	}
	return err
}

// PrintLimits lists the limits with their defaults under a preset, which may be empty.
func PrintLimits(w io.Writer, presetName string) error {
	p := presets[input.Word(presetName)]
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "NAME\tDEFAULT\tMEANING")
	defaults := defaultLimits()
	for _, setting := range p.limits("on") {
		name, value, _ := strings.Cut(setting, "=")
		if err := defaults.set(name, value); err != nil {
			return err
		}
	}
	brep := defaults.dialects["brep"]
	brep.InboxSenderBytes = brep.InboxBytes / 2
	for _, l := range limitTable() {
		fmt.Fprintf(t, "%s\t%s\t%s\n", l.name, l.value(defaults), l.meaning)
	}
	return t.Flush()
}

func (l *limit) isSize() bool { return strings.Contains(l.name, "byte") }

// value returns a limit's value as --limit takes it. For zero, which --limit refuses, it returns
// "auto" if the store chooses the value, and otherwise "none".
func (l *limit) value(of *Limits) string {
	value := reflect.ValueOf(l.at(of)).Elem()
	switch {
	case value.Kind() == reflect.Bool:
		return strconv.FormatBool(value.Bool())
	case value.IsZero() && strings.Contains(l.name, "store-"):
		return "auto"
	case value.IsZero():
		return "none"
	case value.Type() == reflect.TypeFor[time.Duration]():
		return input.FormatDuration(time.Duration(value.Int()))
	case value.CanFloat() && l.isSize():
		return input.FormatSize(int64(value.Float())) + "/s"
	case value.CanFloat():
		return strconv.FormatFloat(value.Float(), 'f', -1, 64) + "/s"
	case l.isSize():
		return input.FormatSize(value.Int())
	}
	return strconv.FormatInt(value.Int(), 10)
}
