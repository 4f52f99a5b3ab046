//go:build !unix

package adminsocket

import (
	"errors"
	"net"
)

const maxSocketPath = 107

func listenPrivately(string) (net.Listener, error) {
	return nil, errors.New("this system cannot restrict a socket to its owner; run the relay without one, " +
		"and to make a backup, stop the relay and copy its data directory")
}
