package main

import (
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const otherUser = 65534

func givenTo(user int) func(_, _ string, socket syscall.RawConn) error {
	return func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) { unix.Fchown(int(fd), user, -1) })
	}
}

// connectionOf returns the dialed and the accepted end of a connection between two users.
func connectionOf(t *testing.T, host string, dials, listens int) (dialed, accepted net.Conn) {
	config := net.ListenConfig{Control: givenTo(listens)}
	config.SetMultipathTCP(false) // its subflow would be root's
	listener, err := config.Listen(t.Context(), "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	dialer := net.Dialer{Control: givenTo(dials)}
	if dialed, err = dialer.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if accepted, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close(); accepted.Close() })
	return dialed, accepted
}

func TestWithoutAKeyOnlyTheOwnUserIsAdmitted(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	root, other := uint32(0), uint32(otherUser)
	for _, host := range []string{"127.0.0.1", "::1"} {
		dialed, accepted := connectionOf(t, host, otherUser, otherUser)
		for isDialed, conn := range map[bool]net.Conn{true: dialed, false: accepted} {
			if err := checkUser(&root, conn, isDialed); err == nil || !strings.Contains(err.Error(), "uid 65534") {
				t.Errorf("%s, dialed %v: another user got %v", host, isDialed, err)
			}
			for _, only := range []*uint32{&other, nil} {
				if err := checkUser(only, conn, isDialed); err != nil {
					t.Errorf("%s, dialed %v: %v", host, isDialed, err)
				}
			}
		}
		dialed.Close()
		if checkUser(&root, accepted, false) == nil {
			t.Errorf("%s: a closed socket counts as root's", host)
		}
	}
}
