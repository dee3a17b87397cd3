package clusterstore

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/blobpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// connect returns a transport to an empty store.
func connect(t *testing.T) *transport {
	t.Helper()
	store, err := blob.Open(Config{DataDir: t.TempDir()}.offline())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	blobpb.RegisterBlobsServer(s, &server{store: store})
	go s.Serve(l) // until Stop
	t.Cleanup(s.Stop)
	conn, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	same := func(context.Context, state.NodeID) (*grpc.ClientConn, error) { return conn, nil }
	return &transport{conn: same, bulk: same}
}

func TestABlobCrossesTheTransport(t *testing.T) {
	t.Parallel()
	peer, ctx, data := connect(t), t.Context(), []byte("abcd")
	d := blob.Sum(data)
	for _, at := range []int64{0, 2} {
		if next, err := peer.Put(ctx, "n", blob.Chunk{Digest: d, Size: 4, Offset: at, Data: data[at : at+2]}); next != at+2 {
			t.Fatalf("put at %d: %d, %v", at, next, err)
		}
	}
	if has, err := peer.Has(ctx, "n", []blob.Digest{{}, d}); !slices.Equal(has, []bool{false, true}) {
		t.Errorf("has: %v, %v", has, err)
	}
	for offset := range 5 {
		r, size, err := peer.Get(ctx, "n", d, int64(offset))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); string(got) != "abcd"[offset:] || size != 4 || errors.Join(err, r.Close()) != nil {
			t.Errorf("get from %d: %q of %d, %v", offset, got, size, err)
		}
	}
	if list, err := peer.List(ctx, "n", int(d[0])); !slices.Equal(list.Digests, []blob.Digest{d}) {
		t.Errorf("list: %v, %v", list, err)
	}
}

func TestErrorsKeepTheirIdentity(t *testing.T) {
	t.Parallel()
	peer := connect(t)
	for want, size := range map[error]int64{blob.ErrBadChunk: 0, blob.ErrMismatch: 1, errdefs.ErrTooLarge: 1 << 62} {
		if _, err := peer.Put(t.Context(), "n", blob.Chunk{Size: size, Data: []byte("x")}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	if _, _, err := peer.Get(t.Context(), "n", blob.Digest{}, 0); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("get: %v", err)
	}
}
