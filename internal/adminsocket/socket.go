// Package adminsocket connects sotto admin to a running relay. A [Socket] offers the operations of package admin to
// local programs, and a [Client] calls them through the socket.
package adminsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/admin"
)

const (
	requestTime = 10 * time.Second // for a client to send its request
	closeTime   = time.Second      // for the answers to requests that Close has cancelled
)

// A Socket is a Unix socket that only its owner, and root, can open.
type Socket struct {
	listener  net.Listener
	path      string      // absolute
	file      fs.FileInfo // to recognize it at the end
	server    http.Server
	cancel    context.CancelFunc // of the requests
	active    sync.RWMutex       // held for reading by each request
	closeOnce sync.Once
}

// Listen creates a socket at path. It replaces the socket of a process that has ended, but nothing else.
// The caller must close the Socket. On Windows, where a file mode would not protect it, Listen fails.
func Listen(path string) (*Socket, error) {
	name, err := socketName(path)
	if err != nil {
		return nil, err
	}
	s := new(Socket)
	if s.path, err = filepath.Abs(name); err != nil {
		return nil, err
	}
	if err := removeStale(name); err != nil {
		return nil, err
	}
	if s.listener, err = listenPrivately(name); err != nil {
		return nil, creationError(path, err)
	}
	s.file, _ = os.Lstat(name) // if it has gone already, Close removes nothing
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.server.BaseContext = func(net.Listener) context.Context { return ctx }
	s.server.ReadHeaderTimeout, s.server.IdleTimeout = requestTime, requestTime
	return s, nil
}

// Serve offers the operations of a until the Socket is closed, and then returns nil. It may be called
// only once.
func (s *Socket) Serve(a *admin.Admin, log *slog.Logger) error {
	handler := newHandler(a)
	s.server.ErrorLog = slog.NewLogLogger(log.Handler(), slog.LevelWarn)
	s.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.active.RLock()
		defer s.active.RUnlock()
		if r.Context().Err() != nil {
			http.Error(w, "the relay is shutting down", http.StatusUnprocessableEntity)
			return
		}
		handler.ServeHTTP(w, r)
	})
	if err := s.server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Close removes the socket, cancels the running operations and waits for them. It may be called more
// than once, and on a nil Socket.
func (s *Socket) Close() {
	if s == nil {
		return
	}
	s.closeOnce.Do(func() {
		if now, err := os.Lstat(s.path); err == nil && os.SameFile(now, s.file) {
			_ = os.Remove(s.path)
		}
		s.cancel()
		ctx, cancel := context.WithTimeout(context.Background(), closeTime)
		defer cancel()
		_ = s.server.Shutdown(ctx)
		_ = s.server.Close()
		_ = s.listener.Close() // in case it was never served
		s.active.Lock()
		defer s.active.Unlock()
	})
}

// socketName returns the address of the socket at path.
func socketName(path string) (string, error) {
	if strings.HasPrefix(path, "@") {
		path = "./" + path // Linux would take it for an abstract socket, which anyone can open
	}
	switch {
	case path == "" || strings.ContainsRune(path, 0):
		return "", fmt.Errorf("invalid path %q for the admin socket", path)
	case len(path) > maxSocketPath:
		return "", fmt.Errorf("the path of the admin socket %s has %d bytes, but this system allows %d; choose a shorter or a relative one", path, len(path), maxSocketPath)
	}
	return path, nil
}

// removeStale removes the socket at path if nothing listens on it.
func removeStale(path string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return nil // creating the socket reports any problem
	}
	if info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("cannot create the admin socket %s: it exists and is not a socket; choose another path", path)
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		_ = conn.Close()
		return fmt.Errorf("the admin socket %s is in use; stop the process that listens on it, or choose another path", path)
	}
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = os.Remove(path)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot replace the admin socket %s: %w; remove it, or choose another path",
			path, files.WithoutPath(err))
	}
	return nil
}

func creationError(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot create the admin socket %s: the directory %s does not exist; create it first", path, filepath.Dir(path))
	}
	return fmt.Errorf("cannot create the admin socket %s: %w", path, err)
}
