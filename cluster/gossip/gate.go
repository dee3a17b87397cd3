package gossip

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/covey-dev/covey/internal/lobby"
)

const (
	// maxUnproven limits the connections that have not answered their challenge.
	maxUnproven  = 256
	proofTimeout = 5 * time.Second
)

// streamKey authenticates TCP connections with the gossip keys.
type streamKey struct{ ring *memberlist.Keyring }

// answer returns the proof for a challenge.
func answer(key, challenge []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("covey gossip stream"))
	mac.Write(challenge)
	return mac.Sum(nil)
}

// prove answers the challenge on an outbound connection.
func (k streamKey) prove(c net.Conn, timeout time.Duration) error {
	_ = c.SetDeadline(time.Now().Add(timeout)) // the read reports a closed connection
	challenge := make([]byte, sha256.Size)
	if _, err := io.ReadFull(c, challenge); err != nil {
		return err
	}
	_, err := c.Write(answer(k.ring.GetPrimaryKey(), challenge))
	return err
}

// check reports whether the other end of an inbound connection knows the key.
func (k streamKey) check(c net.Conn) bool {
	_ = c.SetDeadline(time.Now().Add(proofTimeout)) // memberlist sets its own afterwards
	challenge := make([]byte, sha256.Size)
	proof := make([]byte, sha256.Size)
	_, _ = rand.Read(challenge) // never fails
	if _, err := c.Write(challenge); err != nil {
		return false
	}
	_, err := io.ReadFull(c, proof)
	return err == nil && slices.ContainsFunc(k.ring.GetKeys(), func(key []byte) bool { return hmac.Equal(proof, answer(key, challenge)) })
}

// gate passes on only the connections of cluster members. memberlist would buffer up to
// 20 MiB from any connection before it checks the key.
type gate struct {
	admitted chan net.Conn
	stop     context.CancelFunc
	wg       sync.WaitGroup
}

// newGate checks the accepted connections until close is called.
func newGate(key streamKey, accepted <-chan net.Conn) *gate {
	ctx, stop := context.WithCancel(context.Background())
	g := &gate{admitted: make(chan net.Conn), stop: stop}
	g.wg.Go(func() {
		unproven := lobby.New(maxUnproven)
		for {
			select {
			case <-ctx.Done():
				return
			case c := <-accepted:
				leave := unproven.Enter(c)
				g.wg.Go(func() {
					defer leave()
					g.admit(ctx, key, c)
				})
			}
		}
	})
	return g
}

// admit hands c to memberlist if it proves itself before ctx is done.
func (g *gate) admit(ctx context.Context, key streamKey, c net.Conn) {
	keep := context.AfterFunc(ctx, func() { _ = c.Close() })
	if member := key.check(c); keep() && member {
		select {
		case g.admitted <- c:
			return
		case <-ctx.Done():
		}
	}
	_ = c.Close()
}

func (g *gate) close() {
	g.stop()
	g.wg.Wait()
}
