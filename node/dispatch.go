package node

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/covey-dev/covey/events/async"
	"github.com/covey-dev/covey/events/dispatch"
	"github.com/covey-dev/covey/events/trigger/cron"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/internal/egress"
)

// openDispatch makes what works events off on this node, and what accepts calls that
// nobody waits for.
func (n *Node) openDispatch(context.Context) error {
	out := egress.DefaultConfig()
	for _, text := range n.cfg.AllowOutbound {
		network, err := netip.ParsePrefix(text)
		if err != nil {
			return fmt.Errorf("node configuration: allow-outbound: %w", err)
		}
		out.Allowed = append(out.Allowed, network)
	}
	sender, err := egress.New(out)
	if err != nil {
		return err
	}
	n.onClose("outbound requests", func() error { sender.Close(); return nil })
	cfg := dispatch.DefaultConfig()
	cfg.Log, cfg.Store, cfg.Invoker, cfg.Blobs, cfg.Sender = n.events, n.events, n.path, contentStore{n.blobs}, sender
	cfg.Rules, cfg.Exists, cfg.Ordered, cfg.BodyMax = n.triggers.Rule, n.triggers.Exists, n.triggers.Ordered, n.cfg.MaxBody
	cfg.Logger, cfg.Registerer, cfg.Clock = n.cfg.Logger, n.registry, n.cfg.Clock
	if n.dispatch, err = dispatch.New(cfg); err != nil {
		return err
	}
	n.async, err = async.New(async.Config{
		Log: n.events, Store: n.events, Inspector: n.events, Blobs: contentStore{n.blobs},
		View: n.cluster.View, Fresh: n.cluster.Consistent, Rules: n.triggers.Rule, Clock: n.cfg.Clock,
	})
	return err
}

// fireSchedules is the control leader's part of the event plane.
func (n *Node) fireSchedules(ctx context.Context) {
	t := &cron.Runner{Plane: n.events, View: n.cluster.View, Clock: n.cfg.Clock, Logger: n.log}
	t.Run(ctx)
}

// digestPrefix is what digests in the event plane, which are in plain hex, lack to be the
// blob store's.
const digestPrefix = "sha256:"

// contentStore are the contents of events that are too large for the event plane.
type contentStore struct{ store *blob.Store }

// Put implements dispatch.Blobs.
func (c contentStore) Put(ctx context.Context, r io.Reader) (digest string, size int64, err error) {
	d, size, err := c.store.Put(ctx, r)
	return strings.TrimPrefix(d.String(), digestPrefix), size, err
}

// Open implements dispatch.Blobs.
func (c contentStore) Open(ctx context.Context, digest string) (io.ReadCloser, error) {
	d, err := blob.ParseDigest(digestPrefix + digest)
	if err != nil {
		return nil, err
	}
	return c.store.Open(ctx, d)
}
