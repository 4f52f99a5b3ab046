//go:build !linux

package files

const largeFile = 0
