package main

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
)

// programPath returns the file of a server's program.
func programPath(dir, name string) string {
	if runtime.GOOS == "windows" {
		name += ".exe"
	}
	return filepath.Join(dir, name)
}

// buildServers builds the programs in dir. If sotto is not empty, it names a program that is copied instead.
func buildServers(ctx context.Context, dir, sotto string) error {
	builds := [][]string{{"build", "-buildvcs=false", "-o", programPath(dir, "nats-server"), "github.com/nats-io/nats-server/v2"}}
	if sotto == "" {
		builds = append(builds, []string{"build", "-C", "..", "-buildvcs=false", "-o", programPath(dir, "sotto"), "./cmd/sotto"})
	} else {
		program, err := os.ReadFile(sotto)
		if err == nil {
			err = os.WriteFile(programPath(dir, "sotto"), program, 0o700)
		}
		if err != nil {
			return fmt.Errorf("-sotto: %w", err)
		}
	}
	for _, args := range builds {
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Env = append(os.Environ(), "GOTMPDIR="+dir) // an interrupted build leaves its files behind
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("cannot build the servers; run this program in the directory bench of a checkout: %w\n%s", err, out)
		}
	}
	return nil
}

// A host is where processes run and sockets are opened: thisHost, or a *netns.Host.
type host interface {
	Start(*exec.Cmd) error
	Do(func() error) error
}

type thisHost struct{}

func (thisHost) Start(cmd *exec.Cmd) error { return cmd.Start() }
func (thisHost) Do(f func() error) error   { return f() }

// A server is the child process of a trial. Its working directory is the trial's.
type server struct {
	host     host
	scheme   string      // tcp, ws or wss
	address  string      // for clients
	profiler string      // the address of its /debug/pprof
	tls      *tls.Config // for the clients of wss
	pid      int
	log      bytes.Buffer // may be read once the process has ended
}

func (s *server) url() string { return s.scheme + "://" + s.address }

// newServer chooses the addresses of a server, and creates its certificate if it needs one.
func newServer(t *trial, scheme string) (s *server, err error) {
	s = &server{host: thisHost{}, scheme: scheme}
	for _, address := range []*string{&s.address, &s.profiler} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		*address = l.Addr().String()
	}
	if scheme == "wss" {
		s.tls, err = writeCertificate(t.dir)
	}
	return s, err
}

// startSotto starts sotto serve. The dialect applies to TCP only.
func startSotto(t *trial, scheme, dialect string, flags ...string) error {
	s, err := newServer(t, scheme)
	if err != nil {
		return err
	}
	query := map[string]string{"tcp": "?dialect=" + dialect, "wss": "?cert=cert.pem&key=key.pem"}[scheme]
	return s.startSotto(t, query, flags)
}

func (s *server) startSotto(t *trial, query string, flags []string) error {
	args := []string{"serve", "--listen", s.url() + query, "--metrics", s.profiler, "--log-level", "warn"}
	inMemory := !slices.Contains(flags, "--data") && !slices.Contains(flags, "--cluster")
	t.env = append(t.env, fmt.Sprint("SOTTO_MEMORY=", inMemory)) // a released program would refuse the flag
	return s.start(t, "sotto", append(args, flags...)...)
}

// startNATS starts nats-server with additional lines of configuration.
func startNATS(t *trial, scheme, config string) error {
	s, err := newServer(t, scheme)
	if err != nil {
		return err
	}
	_, profilerPort, _ := net.SplitHostPort(s.profiler)
	const websocket = "listen: \"127.0.0.1:-1\"\nwebsocket { listen: %q, %s }"
	listen := map[string]string{
		"tcp": fmt.Sprintf("listen: %q", s.address),
		"ws":  fmt.Sprintf(websocket, s.address, "no_tls: true"),
		"wss": fmt.Sprintf(websocket, s.address, `tls { cert_file: "cert.pem", key_file: "key.pem" }`),
	}[scheme]
	config = fmt.Sprintf("%s\nprof_port: %s\n%s\n", listen, profilerPort, config)
	if err := os.WriteFile(filepath.Join(t.dir, "nats.conf"), []byte(config), 0o600); err != nil {
		return err
	}
	return s.start(t, "nats-server", "--config", "nats.conf")
}

// command returns a process that lives in the trial's directory, and is killed when the trial ends.
func (t *trial) command(program string, args ...string) *exec.Cmd {
	if !filepath.IsAbs(program) {
		program = programPath(t.programs, program)
	}
	cmd := exec.CommandContext(t.ctx, program, args...)
	cmd.Dir = t.dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(v), "=")
		return strings.HasPrefix(name, "SOTTO_") || strings.HasSuffix(name, "_PROXY")
	})
	cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME="+t.dir, "HOME="+t.dir)
	cmd.Env = append(cmd.Env, t.env...)
	return cmd
}

// start runs the program until the trial ends, and waits until it accepts connections.
func (s *server) start(t *trial, program string, args ...string) error {
	cmd := t.command(program, args...)
	cmd.Stdout, cmd.Stderr = &s.log, &s.log
	if err := s.host.Start(cmd); err != nil {
		return err
	}
	s.pid, t.server = cmd.Process.Pid, s
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the state says more than the error
		t.fail(fmt.Errorf("%s has ended: %v", program, cmd.ProcessState))
	}()
	t.cleanup(func() { <-ended })
	for _, address := range []string{s.address, s.profiler} {
		for s.host.Do(func() error { return probe(address) }) != nil && t.ctx.Err() == nil {
			t.sleep(5 * time.Millisecond)
		}
	}
	return context.Cause(t.ctx)
}

// probe returns nil if the address accepts connections.
func probe(address string) error {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}

// withLog adds the last lines of the server's log to err.
func (s *server) withLog(err error) error {
	if s.log.Len() == 0 {
		return err
	}
	lines := strings.Split(strings.TrimSpace(s.log.String()), "\n")
	return fmt.Errorf("%w\nThe server's log ends with:\n%s", err, strings.Join(lines[max(0, len(lines)-5):], "\n"))
}

// writeCertificate creates cert.pem and key.pem in dir, and returns a configuration that trusts them.
func writeCertificate(dir string) (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0)}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return nil, err
	}
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	return &tls.Config{RootCAs: roots, ServerName: "localhost"}, errors.Join(
		os.WriteFile(filepath.Join(dir, "cert.pem"), cert, 0o600),
		os.WriteFile(filepath.Join(dir, "key.pem"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600),
	)
}
