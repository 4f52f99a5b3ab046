// Package s3test runs temporary S3 services on loopback for tests. It uses the installed weed, the
// program of SeaweedFS. Without one a test is skipped, or fails if SOTTO_REQUIRE_TOOLS is set and
// SOTTO_WITHOUT_WEED is not.
package s3test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// Every server has this bucket. AccessKey may do everything, and ReadOnlyKey may read and list. Both have SecretKey.
const (
	Bucket      = "files"
	AccessKey   = "tester"
	ReadOnlyKey = "reader"
	SecretKey   = "secret-for-tests"
)

const identities = `{"identities": [
	{"name": "tester", "credentials": [{"accessKey": %[1]q, "secretKey": %[3]q}], "actions": ["Admin", "Read", "Write", "List"]},
	{"name": "reader", "credentials": [{"accessKey": %[2]q, "secretKey": %[3]q}], "actions": ["Read", "List"]}]}`

// A Server is an S3 service that is stopped at the end of its test.
type Server struct {
	Endpoint string // http://127.0.0.1:port

	t   testing.TB
	log string    // a file
	cmd *exec.Cmd // nil once it is stopped
}

// Env returns the variables that give a program the credentials, in the form of exec.Cmd.Env.
func Env() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + AccessKey, "AWS_SECRET_ACCESS_KEY=" + SecretKey, "AWS_SESSION_TOKEN=", "AWS_REGION=us-east-1"}
}

// Setenv sets the variables of Env in this process, for a test that is not parallel.
func Setenv(t testing.TB) {
	for _, variable := range Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// URL returns the argument of s3.Open for a prefix in Bucket.
func (s *Server) URL(prefix string) string {
	return fmt.Sprintf("s3://%s/%s?endpoint=%s", Bucket, prefix, s.Endpoint)
}

// Start starts a server, and waits until it stores objects. That can take 15 seconds, so it calls testenv.Long.
func Start(t testing.TB) *Server {
	t.Helper()
	s := Launch(t)
	s.AwaitReady()
	return s
}

// Launch is like Start, but does not wait. Call it before t.Parallel, and AwaitReady afterwards.
func Launch(t testing.TB) *Server {
	t.Helper()
	testenv.Long(t)
	program, err := exec.LookPath("weed")
	if err != nil {
		if os.Getenv("SOTTO_REQUIRE_TOOLS") != "" && os.Getenv("SOTTO_WITHOUT_WEED") == "" {
			t.Fatal("weed (SeaweedFS) is not installed")
		}
		t.Skip("weed (SeaweedFS) is not installed")
	}
	dir, addr := t.TempDir(), testenv.FreeAddress(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "s3.json"), fmt.Appendf(nil, identities, AccessKey, ReadOnlyKey, SecretKey), 0o600))
	port := func(addr string) string { _, port, _ := net.SplitHostPort(addr); return port }
	args := []string{
		"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.peers=none", // a single master needs no election
		"-master.volumeSizeLimitMB=1024", "-volume.max=32", "-volume.minFreeSpace=1MiB",
		"-filer", "-filer.localSocket=filer.sock",
		"-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.port.iceberg=0",
	}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		plain, grpc := addr, port(testenv.FreeAddress(t))
		if part != "s3" {
			plain = testenv.FreeAddress(t)
		}
		args = append(args, "-"+part+".port="+port(plain), "-"+part+".port.grpc="+grpc)
		t.Cleanup(func() { _ = os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + grpc + ".sock") }) // no flag moves it
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, log, log
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"} // none of the user's settings or proxies
	endWithParent(cmd)
	require.NoError(t, cmd.Start())
	s := &Server{Endpoint: "http://" + addr, t: t, log: log.Name(), cmd: cmd}
	t.Cleanup(s.Stop)
	return s
}

// AwaitReady waits until the server stores objects.
func (s *Server) AwaitReady() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	// Version 4.18 takes one object, and then no other until it is 15 seconds old.
	for _, step := range [][3]string{{"PUT", "", ""}, {"PUT", "/ready", "x"}, {"PUT", "/ready", "y"}, {"DELETE", "/ready", ""}} {
		for !s.request(ctx, step[0], step[1], step[2]) {
			if ctx.Err() != nil {
				text, _ := os.ReadFile(s.log)
				s.t.Fatalf("weed did not become ready:\n%s", text)
			}
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// request reports whether a request for a path in Bucket has succeeded.
func (s *Server) request(ctx context.Context, method, path, body string) bool {
	r, err := http.NewRequestWithContext(ctx, method, s.Endpoint+"/"+Bucket+path, strings.NewReader(body))
	require.NoError(s.t, err)
	r.Close = true
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	response, err := http.DefaultClient.Do(signer.SignV4(*r, AccessKey, SecretKey, "", "us-east-1"))
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode < 300 || response.StatusCode == http.StatusConflict // the bucket exists
}

// Stop kills the server, if it is running or paused.
func (s *Server) Stop() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		s.cmd = nil
	}
}
