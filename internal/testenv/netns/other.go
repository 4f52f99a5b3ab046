//go:build !linux

package netns

import (
	"errors"
	"os"
	"os/exec"
)

func onMainThread() bool { return false }

func unshare() (thread int, err error) { return 0, errors.ErrUnsupported }

func endWithThread(*exec.Cmd) {}

func openTAP(string) (*os.File, error) { return nil, errors.ErrUnsupported }
