package console

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// UntilHangUp returns a context that also ends, after delay, when the process gets SIGHUP. From now on,
// neither that signal nor SIGPIPE kills the process, which would leave its peers waiting or, after stop,
// replace its exit code.
func (c *Console) UntilHangUp(ctx context.Context, delay time.Duration) (_ context.Context, stop func()) {
	if c.Dial != nil { // a test in simulated time, which the signals of other tests must not reach
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	hangUps, brokenPipes := make(chan os.Signal, 1), make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signal.Notify(hangUps, syscall.SIGHUP)
	}
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	go func() {
		select {
		case <-hangUps:
			time.AfterFunc(delay, func() { cancel(nil) })
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
