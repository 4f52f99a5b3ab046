//go:build unix

package adminsocket

import (
	"net"
	"os"
	"syscall"
)

// maxSocketPath is what fits into a socket address: 107 bytes on Linux, and 103 on macOS.
const maxSocketPath = len(syscall.RawSockaddrUnix{}.Path) - 1

// listenPrivately sets the socket's mode before it starts to listen, so that nobody else can connect
// even for an instant. net.Listen offers no such point, and the umask belongs to the whole process.
func listenPrivately(path string) (_ net.Listener, err error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), path)
	defer file.Close()

	_ = syscall.Fchmod(fd, 0o600) // Linux creates the file with this mode; other systems refuse the call
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = os.Remove(path)
		}
	}()
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, err
	}
	if err := syscall.Listen(fd, syscall.SOMAXCONN); err != nil {
		return nil, err
	}
	return net.FileListener(file)
}
