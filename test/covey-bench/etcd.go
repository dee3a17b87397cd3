package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/test/covey-bench/grown"
)

// etcdCluster is three members with default settings, and with TLS between them as Covey has.
type etcdCluster struct {
	dir     string
	members [3]etcdMember
}

type etcdMember struct {
	*proc
	client, peer string
	conn         *grpc.ClientConn
}

func (b *bench) startEtcd(ctx context.Context) (*etcdCluster, error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return nil, err
	}
	c := &etcdCluster{dir: dir}
	for i := range c.members {
		for _, addr := range []*string{&c.members[i].client, &c.members[i].peer} {
			port, err := freePort()
			if err != nil {
				return nil, err
			}
			*addr = fmt.Sprint("127.0.0.1:", port)
		}
	}
	err = errors.Join(c.start(ctx, 0), c.start(ctx, 1), c.start(ctx, 2))
	if err == nil {
		err = await(ctx, time.Minute, func() error { return c.put(ctx, 0, 0) })
	}
	if err != nil {
		c.stop()
		return nil, fmt.Errorf("start etcd: %w; run scripts/install-bench-deps", err)
	}
	return c, nil
}

func (c *etcdCluster) start(ctx context.Context, node int) (err error) {
	var peers []string
	for i, m := range c.members {
		peers = append(peers, fmt.Sprintf("%d=https://%s", i, m.peer))
	}
	m := &c.members[node]
	m.proc, err = start(exec.Command("/usr/bin/etcd", "--name", fmt.Sprint(node), "--data-dir", filepath.Join(c.dir, fmt.Sprint(node)),
		"--listen-client-urls", "http://"+m.client, "--advertise-client-urls", "http://"+m.client, "--peer-auto-tls",
		"--listen-peer-urls", "https://"+m.peer, "--initial-advertise-peer-urls", "https://"+m.peer, "--initial-cluster", strings.Join(peers, ",")))
	if err != nil {
		return err
	}
	m.conn, err = grpc.NewClient(m.client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return errors.Join(err, awaitListener(ctx, m.client))
}

// call sends an encoded request to etcd's KV service, and returns the size of the answer. Two
// messages do not justify its client library.
func (c *etcdCluster) call(ctx context.Context, node int, method string, fields []byte) (int, error) {
	var request, response emptypb.Empty
	request.ProtoReflect().SetUnknown(fields)
	err := c.members[node].conn.Invoke(ctx, "/etcdserverpb.KV/"+method, &request, &response)
	return len(response.ProtoReflect().GetUnknown()), err
}

// keyField is the first field of both a PutRequest and a RangeRequest.
func keyField(n int) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), grown.Key(n))
}

func (c *etcdCluster) put(ctx context.Context, node, n int) error {
	_, err := c.call(ctx, node, "Put", protowire.AppendBytes(protowire.AppendTag(keyField(n), 2, protowire.BytesType), grown.Value(n, 0)))
	return err
}

func (c *etcdCluster) get(ctx context.Context, node, n int) (int, error) {
	return c.call(ctx, node, "Range", keyField(n))
}

// caughtUp relies on a linearizable read, which waits until the member has applied every earlier write.
func (c *etcdCluster) caughtUp(ctx context.Context, node int) error {
	_, err := c.get(ctx, node, 0)
	return err
}

func (c *etcdCluster) files() (state, all string) {
	return filepath.Join(c.dir, "0/member/snap/db"), filepath.Join(c.dir, "0")
}

func (c *etcdCluster) halt(node int) {
	if m := &c.members[node]; m.conn != nil {
		_ = m.conn.Close() // it may be closed already
		m.kill()
	}
}

func (c *etcdCluster) stop() {
	for node := range c.members {
		c.halt(node)
	}
	_ = filetree.Remove(c.dir) // the end of the run tries again
}
