//go:build !linux

package s3test

import "os/exec"

func endWithParent(*exec.Cmd) {}

// Pause skips the test, since it works only on Linux.
func (s *Server) Pause() { s.t.Skip("pausing a server needs Linux") }

// Resume does nothing.
func (s *Server) Resume() {}
