package loopback

import (
	"net"
	"testing"
)

func TestAddressesAreKeptApart(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for range 50 {
		address := Address(t)
		if seen[address] {
			t.Fatalf("%s was given twice", address)
		}
		seen[address] = true
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
	}
}
