//go:build !linux

package terminal

import "os"

func peekPipe(*os.File) InputState { return PossibleInput }
