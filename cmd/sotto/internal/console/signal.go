package console

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// UntilInterrupt returns a context that ends when the process gets SIGINT or SIGTERM. A second such
// signal calls exit. Only func main may call it.
func (c *Console) UntilInterrupt(exit func()) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	second, cancelSecond := context.WithCancel(context.Background())
	c.SecondInterrupt = second
	c.signalled = make(chan os.Signal, 1)
	c.signals = make(chan os.Signal, 2)
	signal.Notify(c.signalled, os.Interrupt, syscall.SIGTERM)
	signal.Notify(c.signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		<-c.signals
		cancel()
		for range c.signals {
			if !c.mustLive.Load() {
				exit()
			}
			cancelSecond()
		}
	}()
	return ctx
}

// OwnsProcess reports whether the command has the process to itself, which is not the case in most tests.
func (c *Console) OwnsProcess() bool { return c.signals != nil }

// InterruptOnHangUp makes SIGHUP count like SIGTERM from now on, unless SIGHUP is ignored, as it is under nohup.
func (c *Console) InterruptOnHangUp() {
	if c.OwnsProcess() && !signal.Ignored(syscall.SIGHUP) {
		signal.Notify(c.signalled, syscall.SIGHUP)
		signal.Notify(c.signals, syscall.SIGHUP)
	}
}

// IgnoreSecondInterrupt keeps further signals from ending the process, until restore is called. The caller must react to
// the first signal, or to SecondInterrupt, within a bounded time. Calls must not overlap.
func (c *Console) IgnoreSecondInterrupt() (restore func()) {
	c.mustLive.Store(true)
	return func() { c.mustLive.Store(false) }
}

// ConfirmEnd returns ErrInterrupted if ctx has ended, or if SIGINT, SIGTERM or SIGHUP has been sent to
// the process. A command calls it when a pipe has ended, before it treats the input as complete:
// Ctrl-C also kills the producer, and the end of the pipe often arrives before the signal has ended
// ctx. It takes some milliseconds. A producer that fails by itself cannot be noticed.
func (c *Console) ConfirmEnd(ctx context.Context) error {
	if c.signalled != nil && ctx.Err() == nil {
		awaitSignalHandlers()
		flush := make(chan os.Signal, 1)
		signal.Notify(flush, os.Interrupt)
		signal.Stop(flush) // waits until every signal that was handled is in its channels
	}
	if len(c.signalled) > 0 || ctx.Err() != nil {
		return ErrInterrupted
	}
	return nil
}

// UntilHangUp returns a context that also ends, after delay, when the process gets SIGHUP. From now on,
// neither that signal nor SIGPIPE kills the process, which would leave its peers waiting or, after stop,
// replace its exit code. With a delay, the input may still end regularly, so ConfirmEnd ignores SIGHUP.
func (c *Console) UntilHangUp(ctx context.Context, delay time.Duration) (_ context.Context, stop func()) {
	if c.Dial != nil { // a test in simulated time, which the signals of other tests must not reach
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	hangUps, brokenPipes := make(chan os.Signal, 1), make(chan os.Signal, 1)
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		signal.Notify(hangUps, syscall.SIGHUP)
		if c.signalled != nil && delay == 0 {
			signal.Notify(c.signalled, syscall.SIGHUP)
		}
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
