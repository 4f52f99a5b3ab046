//go:build !linux

package main

import "net"

func unacknowledged(*net.TCPConn) (bytes int, known bool) { return 0, false }

func isOrphan(*net.TCPConn) bool { return false }
