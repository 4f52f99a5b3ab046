package tunnel

import (
	"encoding/binary"
	"net"
	"syscall"
	"unsafe"
)

// Unacknowledged returns how many of the bytes written to conn may yet reach its other end.
func Unacknowledged(conn *net.TCPConn) (bytes int, known bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, false
	}
	var queued int32
	_ = raw.Control(func(fd uintptr) { // if it fails, known stays false
		if _, err := syscall.Getpeername(int(fd)); err != nil { // the connection has ended
			known = true
			return
		}
		_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&queued)))
		known = errno == 0
	})
	return int(queued), known
}

// isOrphan reports whether the other end of conn is a socket on this machine that its program has closed.
// On the wire, that looks the same as a half-close. See sock_diag(7).
func isOrphan(conn *net.TCPConn) bool {
	const (
		sockDiagByFamily = 20
		header           = syscall.NLMSG_HDRLEN
		requestSize      = header + 56 // struct inet_diag_req_v2
		inodeOffset      = header + 68 // This is the offset in struct inet_diag_msg.
	)
	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return false
	}
	defer syscall.Close(fd)
	theirs, ours := conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort()
	request := make([]byte, requestSize)
	binary.NativeEndian.PutUint32(request, requestSize)
	binary.NativeEndian.PutUint16(request[4:], sockDiagByFamily)
	binary.NativeEndian.PutUint16(request[6:], syscall.NLM_F_REQUEST)
	request[header], request[header+1] = syscall.AF_INET6, syscall.IPPROTO_TCP
	if theirs.Addr().Unmap().Is4() {
		request[header] = syscall.AF_INET
	}
	id := request[header+8:] // struct inet_diag_sockid
	binary.BigEndian.PutUint16(id, theirs.Port())
	binary.BigEndian.PutUint16(id[2:], ours.Port())
	copy(id[4:], theirs.Addr().Unmap().AsSlice())
	copy(id[20:], ours.Addr().Unmap().AsSlice())
	binary.NativeEndian.PutUint64(id[40:], ^uint64(0)) // no cookie
	if syscall.Sendto(fd, request, 0, &syscall.SockaddrNetlink{Family: syscall.AF_NETLINK}) != nil {
		return false
	}
	answer := make([]byte, 1024)
	n, _, err := syscall.Recvfrom(fd, answer, syscall.MSG_DONTWAIT) // the kernel answers during Sendto
	return err == nil && n >= inodeOffset+4 && binary.NativeEndian.Uint16(answer[4:]) == sockDiagByFamily &&
		binary.NativeEndian.Uint32(answer[inodeOffset:]) == 0
}
