package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Without a key, an engine talks only to its own user, as its node does.

// checkUser fails unless the other end of `conn` belongs to `only`, or to the engine's present user.
// It also accepts connections from root. If `only` is nil, it admits everybody.
func checkUser(only *uint32, conn net.Conn, isDialed bool) error {
	if only == nil {
		return nil
	}
	peer, own := conn.RemoteAddr().(*net.TCPAddr).AddrPort(), conn.LocalAddr().(*net.TCPAddr).AddrPort()
	if isDialed { // ask for the listener, since a socket has no owner until it is accepted
		own = netip.AddrPortFrom(peer.Addr(), 0)
	}
	user, err := socketOwner(peer, own)
	if err == nil && !peer.Addr().IsLoopback() {
		err = errors.New("it is not on loopback")
	}
	if err != nil {
		return fmt.Errorf("there is no key, and its user is unknown: %w", err)
	}
	if user == *only || int(user) == os.Geteuid() || (user == 0 && !isDialed) {
		return nil
	}
	return fmt.Errorf("it runs as another user (uid %d), and there is no key: "+
		"give both the same GOSSIP_KEY_FILE", user)
}

// The structs of linux/inet_diag.h.

const (
	sockDiagByFamily  = 20
	tcpListen         = 10
	loopbackInterface = 1
)

type diagSocketID struct {
	Port, PeerPort [2]byte
	Host, PeerHost [16]byte
	Interface      uint32
	Cookie         uint64
}

type diagRequest struct {
	Header                 unix.NlMsghdr
	Family, Protocol, _, _ uint8
	States                 uint32
	ID                     diagSocketID
}

type diagResponse struct {
	Header         unix.NlMsghdr
	_, State, _, _ uint8
	ID             diagSocketID
	_              [3]uint32
	User, Inode    uint32
}

// socketOwner returns the uid of the socket at `at` that is connected to `to`, or listens if that
// has the port 0.
func socketOwner(at, to netip.AddrPort) (uint32, error) {
	request := diagRequest{
		Header: unix.NlMsghdr{Type: sockDiagByFamily, Flags: unix.NLM_F_REQUEST},
		Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: ^uint32(0),
		ID: diagSocketID{Interface: loopbackInterface, Cookie: ^uint64(0)},
	}
	if at.Addr().Unmap().Is4() {
		request.Family = unix.AF_INET
	}
	request.Header.Len = uint32(binary.Size(request))
	binary.BigEndian.PutUint16(request.ID.Port[:], at.Port())
	binary.BigEndian.PutUint16(request.ID.PeerPort[:], to.Port())
	copy(request.ID.Host[:], at.Addr().Unmap().AsSlice())
	copy(request.ID.PeerHost[:], to.Addr().Unmap().AsSlice())
	var packed bytes.Buffer
	binary.Write(&packed, binary.NativeEndian, request)

	kernel, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, err
	}
	defer unix.Close(kernel)
	var found diagResponse
	received := make([]byte, binary.Size(found))
	if _, err = unix.Write(kernel, packed.Bytes()); err == nil {
		_, _, err = unix.Recvfrom(kernel, received, unix.MSG_DONTWAIT)
	}
	if err != nil {
		return 0, err
	}
	binary.Decode(received, binary.NativeEndian, &found)
	if found.Header.Type != sockDiagByFamily {
		return 0, syscall.Errno(-int32(binary.NativeEndian.Uint32(received[unix.SizeofNlMsghdr:])))
	}
	// The kernel answers with the listener if no connection matches, and reports a closed socket as
	// root's, but without an inode.
	if found.Inode == 0 || (found.State == tcpListen) != (to.Port() == 0) {
		return 0, errors.New("it has closed the connection")
	}
	return found.User, nil
}
