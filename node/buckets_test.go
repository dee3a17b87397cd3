package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestObjectsOutliveTheNodeThatTookThem stores an object with a third-party client and
// reads it through another node, before and after the first node stops.
func TestObjectsOutliveTheNodeThatTookThem(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	cl := c.Client()
	defer cl.Close()
	key, err := cl.CreateToken(ctx, wire.TokenRequest{Kind: wire.KindAWSKey, Description: "for a test", Scopes: []string{"deploy"}})
	if err != nil {
		t.Fatal(err)
	}
	s3 := func(n *nodetest.Node) *minio.Client {
		m, err := minio.New(n.APIAddr().String(), &minio.Options{Creds: credentials.NewStaticV4(key.ID, key.Secret, "")})
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	content := make([]byte, 3<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(content)
	first := s3(c.Nodes[2])
	testenv.Poll(t, func() error {
		err := first.MakeBucket(ctx, "photos", minio.MakeBucketOptions{})
		if minio.ToErrorResponse(err).Code == "BucketAlreadyOwnedByYou" {
			return nil // the answer of a try before was lost
		}
		return err
	})
	testenv.Poll(t, func() error {
		_, err := first.PutObject(ctx, "photos", "cat", bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
		return err
	})
	read := func(n *nodetest.Node) error {
		o, err := s3(n).GetObject(ctx, "photos", "cat", minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		got, err := io.ReadAll(o)
		if err := errors.Join(err, o.Close()); err != nil {
			return err
		}
		if !bytes.Equal(got, content) {
			return fmt.Errorf("%d other bytes", len(got))
		}
		return nil
	}
	for _, n := range c.Nodes[:2] {
		if err := read(n); err != nil {
			t.Errorf("through %s: %v", n.Config.Name, err)
		}
	}
	page, err := cl.Read(ctx, "default", "bucket", "photos", client.ReadQuery{Wait: 10 * time.Second})
	if err != nil || len(page.Items) == 0 || page.Items[0].Key != "cat" {
		t.Errorf("the bucket's events are %+v, %v", page, err)
	}
	c.Nodes[2].Stop()
	testenv.Poll(t, func() error { return read(c.Nodes[0]) })
}

func TestClientListsKeysThatXMLCannotHold(t *testing.T) {
	t.Parallel()
	s := newTenant(t)
	const odd = "a\x1b +%41é"
	s.must(s.write("bucket", odd))
	s.must(s.write("bucket", odd+"/inner"))
	page, err := s.Objects(t.Context(), "shop", "data", "a\x1b", "", false)
	s.must(err)
	if len(page.Objects) != 1 || page.Objects[0].Key != odd || !slices.Equal(page.Folders, []string{odd + "/"}) {
		t.Errorf("listed %#v", page)
	}
}
