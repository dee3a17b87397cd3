package clusterstore

import (
	"bytes"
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
)

// connect returns a transport to an empty store, which reads from source. That may be nil.
func connect(t *testing.T, source *transport) (*transport, *blob.Store) {
	t.Helper()
	cfg := Config{DataDir: t.TempDir()}.offline()
	cfg.Transport = source
	store, err := blob.Open(cfg)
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
	return &transport{conn: same, bulk: same}, store
}

func TestABlobCrossesTheTransport(t *testing.T) {
	t.Parallel()
	writer, store := connect(t, nil)
	peer, _ := connect(t, writer)
	ctx, data := t.Context(), []byte("abcd")
	d, _, err := store.Put(ctx, bytes.NewReader(data))
	var arrived int64
	if err := errors.Join(err, peer.Copy(ctx, "n", d, "writer", func(n int64) { arrived = n })); err != nil || arrived != 4 {
		t.Fatalf("copy: %d bytes, %v", arrived, err)
	}
	if has, err := peer.Find(ctx, "n", d); has != (blob.Holding{State: blob.Complete, Bytes: 4}) {
		t.Errorf("find: %v, %v", has, err)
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
	peer, store := connect(t, nil)
	if _, _, err := peer.Get(t.Context(), "n", blob.Digest{}, -1); !errors.Is(err, blob.ErrBadTransfer) {
		t.Errorf("get before the start: %v", err)
	}
	defer func() {
		store.Close()
		if err := peer.Copy(t.Context(), "n", blob.Digest{}, "writer", nil); !errors.Is(err, blob.ErrClosed) {
			t.Errorf("copy to a closed store: %v", err)
		}
	}()
	if _, _, err := peer.Get(t.Context(), "n", blob.Digest{}, 0); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("get: %v", err)
	}
}
