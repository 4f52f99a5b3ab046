package audit

import (
	"context"
	"log/slog"
	"strconv"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/escape"
)

// A Line records that one frame entered the queue of one recipient. If Lost is not zero, it
// instead marks a gap of that many lines; TS is then the time at which it was written, and the
// other fields are zero.
type Line struct {
	TS     int64  // in milliseconds since 1970
	From   string // connection ID of the sender
	To     string // connection ID of the recipient
	Entity string // the header's entityId, with aliases resolved
	Kind   string
	Bytes  int // length of the frame without the channel byte
	Lost   int
}

// Append appends the line as a JSON object, without a line feed, in one of two
// forms:
//
//	{"ts":1700000000000,"fromConnId":"a","toConnId":"b","entityId":"e","kind":"update","bytes":512}
//	{"ts":1700000000000,"lost":17}
//
// Control characters, including those that change the direction of text, are escaped.
func (l *Line) Append(dst []byte) []byte {
	dst = strconv.AppendInt(append(dst, `{"ts":`...), l.TS, 10)
	if l.Lost != 0 {
		dst = strconv.AppendInt(append(dst, `,"lost":`...), int64(l.Lost), 10)
		return append(dst, '}')
	}
	for _, f := range l.texts() {
		dst = append(append(append(dst, `,"`...), f.key...), `":`...)
		start := len(dst)
		dst = frame.AppendText(dst, f.text)
		dst = append(dst[:start], escape.JSON(dst[start:])...)
	}
	dst = strconv.AppendInt(append(dst, `,"bytes":`...), int64(l.Bytes), 10)
	return append(dst, '}')
}

type text struct{ key, text string }

func (l *Line) texts() [4]text {
	return [...]text{{"fromConnId", l.From}, {"toConnId", l.To}, {"entityId", l.Entity}, {"kind", l.Kind}}
}

// A Sink is a destination for the lines of a [Log].
type Sink interface {
	// Write writes lines in order and returns how many it wrote. If n < len(lines), it must
	// return an error; the rest is retried after a second. Write is called by one goroutine at
	// a time and must not retain lines.
	Write(lines []Line) (n int, err error)
}

// Func adapts a function to the Sink interface.
type Func func(Line)

// Write calls f for each line.
func (f Func) Write(lines []Line) (int, error) {
	for _, l := range lines {
		f(l)
	}
	return len(lines), nil
}

// Slog returns a Sink that logs deliveries at level Info with the message "delivered", and gaps
// at level Warn with the message "lost". The attributes are named as in [Line.Append].
func Slog(logger *slog.Logger) Sink {
	return Func(func(l Line) {
		ctx := context.Background()
		if l.Lost != 0 {
			logger.LogAttrs(ctx, slog.LevelWarn, "lost", slog.Int64("ts", l.TS), slog.Int("lost", l.Lost))
			return
		}
		attrs := []slog.Attr{slog.Int64("ts", l.TS)}
		for _, f := range l.texts() {
			attrs = append(attrs, slog.String(f.key, f.text))
		}
		logger.LogAttrs(ctx, slog.LevelInfo, "delivered", append(attrs, slog.Int("bytes", l.Bytes))...)
	})
}
