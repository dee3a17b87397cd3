package clusterstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/state"
)

// survivorTimeout is how long Rescue waits for a node to respond at all.
const survivorTimeout = 5 * time.Second

// Rescued is the result of [Rescue].
type Rescued struct {
	// Absent has the blobs that no node has which responded.
	Absent []blob.Digest
	// Copied counts those that only removed nodes have.
	Copied int
	// Running lists the other permanent members that responded.
	Running []string
}

// Rescue copies to a stopped node the blobs that only the nodes have which a recovery removes. It
// looks for those of the report's view, and for eventBlobs. With dryRun it only counts them. It does
// nothing if the cluster has an S3 store.
func Rescue(ctx context.Context, node cluster.Config, cfg Config, report *cluster.RecoverReport, eventBlobs []string, dryRun bool) (out Rescued, _ error) {
	view := report.View
	self := string(report.New[0].ID)
	if view.BlobStore() != nil {
		return out, nil
	}
	conn, end, err := cluster.Survivors(node, view)
	if err != nil {
		return out, err
	}
	defer func() { _ = end() }() // they only read
	b := cfg.offline()
	peers := &transport{conn: conn, bulk: conn}
	out.Running = responding(ctx, peers, view, self)
	asked := append(slices.DeleteFunc(slices.Clone(out.Running), func(id string) bool { return slices.Contains(report.Removed, state.NodeID(id)) }), self)
	b.Self = self
	b.Transport = peers
	b.Owners = func(d blob.Digest) []string { return blob.Rank(d, asked) }
	store, err := blob.Open(b)
	if err != nil {
		return out, err
	}
	defer store.Close()
	named := slices.Collect(view.Digests())
	for _, hex := range eventBlobs {
		named = append(named, blob.DigestPrefix+hex)
	}
	needed := store.Missing(ctx, slices.Collect(parseDigests(slices.Values(named))))
	asked = append(slices.Clone(out.Running), self)
	out.Absent = store.Missing(ctx, needed)
	absent := map[blob.Digest]bool{}
	for _, d := range out.Absent {
		absent[d] = true
	}
	needed = slices.DeleteFunc(needed, func(d blob.Digest) bool { return absent[d] })
	for out.Copied = len(needed); len(needed) > 0 && !dryRun; {
		cfg.Logger.Info().Int("left", len(needed)).Msg("copying blobs from removed nodes")
		done := store.ServeFetch(ctx, needed)
		if done.Tried == 0 {
			return out, fmt.Errorf("copy %d blobs from the other nodes: %w", len(needed), errors.Join(ctx.Err(), blob.ErrNoSpace))
		} else if done.Failure != "" {
			return out, fmt.Errorf("copy blobs from the other nodes: %s", done.Failure)
		}
		needed = needed[done.Tried:]
	}
	return out, nil
}

// responding returns the other permanent members whose blob stores respond.
func responding(ctx context.Context, peers *transport, view *state.View, self string) []string {
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	members := view.PermanentMembers()
	ids := make([]string, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		if id := string(m.ID); id != self {
			asking.Go(func() {
				if _, err := peers.Has(ctx, id, nil); err == nil {
					ids[i] = id
				}
			})
		}
	}
	asking.Wait()
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}
