package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/s3store"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/nodepb"
)

// blobStoreCheck is the interval between a node's checks of the S3 store.
const blobStoreCheck = 5 * time.Second

// blobStore is a node's connection to the cluster's S3 store. The replicated state says which
// store that is, so that no flag, or lack of one, can hide data.
type blobStore struct {
	tested     bool
	connecting singleflight.Group
	client     atomic.Pointer[s3store.Store] // set once the store has shown the cluster's marker
	problem    atomic.Pointer[error]         // result of the last check
	twin       atomic.Pointer[string]        // why the last collection was refused, or nil
}

// testFirstBlobStore tests the flag before a new node creates or joins a cluster.
func (n *Node) testFirstBlobStore(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(n.cfg.DataDir, LocalTokenFile)); err == nil {
		return nil
	}
	n.blobStore.tested = true
	return testBlobStore(ctx, n.cfg.BlobStore)
}

// testBlobStore tests the store at url, unless that is empty.
func testBlobStore(ctx context.Context, url string) error {
	if url == "" {
		return nil
	}
	s, err := openBlobStore(url, "")
	if err == nil {
		defer s.Close()
		err = s.Test(ctx)
	}
	if err != nil {
		return fmt.Errorf("test --blob-store: %w", err)
	}
	return nil
}

// openBlobStore returns a client for the prefix that belongs to one cluster.
func openBlobStore(url string, id state.ClusterID) (*s3store.Store, error) {
	at, err := s3store.Parse(url)
	if err != nil {
		return nil, err
	} else if id != "" {
		at = at.Join(string(id))
	}
	return s3store.New(at)
}

// claimBlobStore writes a cluster's marker, and returns the record for its state.
func claimBlobStore(ctx context.Context, url string, id state.ClusterID) (*clusterpb.BlobStore, error) {
	s, err := openBlobStore(url, id)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	const text = "A Covey cluster keeps its data here. It needs this object to recognize the store.\n"
	record := &clusterpb.BlobStore{Url: url, Marker: "marker-" + rand.Text()}
	return record, s.Put(ctx, record.GetMarker(), strings.NewReader(text), int64(len(text)), blob.Sum([]byte(text)))
}

// configureBlobStore completes the blob store's configuration. A node starts even if the
// store that its cluster already uses is down, because it can run cached functions.
func (n *Node) configureBlobStore(ctx context.Context, cfg *blob.Config) error {
	cfg.Remote, cfg.UsesRemote, cfg.Keep, cfg.CacheMax = n.liveBlobStore, n.usesBlobStore, n.blobsInUse, n.cfg.BlobCache
	cfg.MayCollect = n.announceCollection
	n.onClose("S3 store", func() error {
		if s := n.blobStore.client.Load(); s != nil {
			s.Close()
		}
		return nil
	})
	if n.blobStore.tested || n.cluster.View().BlobStore() != nil {
		return nil
	}
	return testBlobStore(ctx, n.cfg.BlobStore)
}

func (n *Node) usesBlobStore() bool {
	return n.cfg.BlobStore != "" || n.cluster.View().BlobStore() != nil
}

// blobsInUse yields the code of the versions that have an alias.
func (n *Node) blobsInUse() iter.Seq[blob.Digest] {
	view := n.cluster.View()
	digests := []string{view.AWSSDK().GetDigest()}
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			for _, a := range ver.Config.GetArtifacts() {
				if f.Aliased(ver.Key.Number) {
					digests = append(digests, a.GetDigest())
				}
			}
		}
	}
	return parseDigests(slices.Values(digests))
}

// liveBlobStore implements blob.Config.Remote. It fails at once while the store hangs. Otherwise
// each retry of a write would wait for the timeout, as would each read from another node's cache.
func (n *Node) liveBlobStore(ctx context.Context) (blob.Remote, error) {
	if err := n.blobStore.problem.Load(); err != nil && errors.Is(*err, s3store.ErrStalled) {
		return nil, *err
	}
	return n.connectBlobStore(ctx)
}

// connectBlobStore returns the client, and dials if there is none yet.
func (n *Node) connectBlobStore(ctx context.Context) (blob.Remote, error) {
	for {
		if s := n.blobStore.client.Load(); s != nil {
			return s, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case r := <-n.blobStore.connecting.DoChan("", func() (any, error) { return nil, n.dialBlobStore(ctx) }):
			if r.Err != nil && !errors.Is(r.Err, context.Canceled) { // another caller may have given up
				return nil, r.Err
			}
		}
	}
}

// dialBlobStore sets the client. If the cluster has no store yet, it proposes this node's.
func (n *Node) dialBlobStore(ctx context.Context) (err error) {
	view := n.cluster.View()
	if view.BlobStore() == nil {
		if view, err = n.cluster.Consistent(ctx); err != nil {
			return err
		}
	}
	if view.BlobStore() == nil {
		record, err := claimBlobStore(ctx, n.cfg.BlobStore, n.cluster.ClusterID())
		if err != nil {
			return err
		}
		if err := n.proposeForBlobStore(ctx, &clusterpb.Command{Op: &clusterpb.Command_UseBlobStore{UseBlobStore: record}}); err != nil {
			return err
		}
		if view, err = n.cluster.Consistent(ctx); err != nil { // another node's may have come first
			return err
		}
	}
	url := view.BlobStore().GetUrl()
	if blobStoreName(n.cfg.BlobStore) == blobStoreName(url) {
		url = n.cfg.BlobStore // it may have another address for the same store
	}
	s, err := openBlobStore(url, n.cluster.ClusterID())
	if err != nil {
		return err
	}
	if err := n.findMarker(ctx, s); err != nil || !n.blobStore.client.CompareAndSwap(nil, s) {
		s.Close()
		return err
	}
	return nil
}

func (n *Node) proposeForBlobStore(ctx context.Context, cmd *clusterpb.Command) error {
	result, err := n.cluster.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	return state.Refused(result)
}

// announceCollection implements blob.Config.MayCollect. A copy of the cluster's data directories
// has the same ID and prefix, but other references. Each collection therefore commits a random
// name and then stores it. A stored name that the state lacks reveals such a twin, to both sides.
func (n *Node) announceCollection(ctx context.Context, s blob.Remote) error {
	const dir = "collections/"
	var stored []string
	if err := s.List(ctx, dir, func(name string, _ int64) bool { stored = append(stored, name); return true }); err != nil {
		return err
	}
	name := dir + rand.Text()
	if err := n.proposeForBlobStore(ctx, &clusterpb.Command{Op: &clusterpb.Command_RecordCollection{RecordCollection: &clusterpb.RecordCollection{Name: name}}}); err != nil {
		return err
	}
	view, err := n.cluster.Consistent(ctx)
	if err != nil {
		return err
	}
	if err := s.Put(ctx, name, strings.NewReader(name), int64(len(name)), blob.Sum([]byte(name))); err != nil {
		return err
	}
	var twin *string
	for _, old := range stored {
		if !slices.Contains(view.BlobStore().GetCollections(), old) {
			twin = new(fmt.Sprintf("garbage is not collected, because a copy of this cluster has used its blob store; once the copy is gone for good, delete %s/%s/%s",
				blobStoreName(view.BlobStore().GetUrl()), n.cluster.ClusterID(), old))
		} else if err := s.Delete(ctx, old); err != nil {
			return err
		}
	}
	if n.blobStore.twin.Store(twin); twin != nil {
		return errors.New(*twin)
	}
	return nil
}

// findMarker checks that a store is reachable and is the cluster's.
func (n *Node) findMarker(ctx context.Context, s *s3store.Store) error {
	record := n.cluster.View().BlobStore()
	body, _, err := s.Get(ctx, record.GetMarker())
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the store lacks %s/%s/%s, so it is not this cluster's; correct the endpoint in --blob-store, or bring back the bucket's content",
			blobStoreName(record.GetUrl()), n.cluster.ClusterID(), record.GetMarker())
	} else if err != nil {
		return err
	}
	return body.Close()
}

// blobStoreName returns a URL's bucket and prefix, or "" if it is empty.
func blobStoreName(url string) string {
	at, err := s3store.Parse(url)
	if err != nil {
		return ""
	}
	return at.String()
}

// watchBlobStore keeps checking the store, so that an outage shows before a write fails.
func (n *Node) watchBlobStore(ctx context.Context) error {
	for ok := true; ok; ok = backoff.Sleep(ctx, blobStoreCheck) {
		if !n.usesBlobStore() {
			continue
		}
		_, err := n.connectBlobStore(ctx)
		if err == nil {
			err = n.findMarker(ctx, n.blobStore.client.Load())
		}
		switch before := n.blobStore.problem.Swap(&err); {
		case ctx.Err() != nil:
		case err != nil && (before == nil || *before == nil):
			n.log.Error().Err(err).Msg("blob store is unavailable")
		case err == nil && (before == nil || *before != nil):
			n.log.Info().Str("url", n.cluster.View().BlobStore().GetUrl()).Msg("blob store is available")
		}
	}
	return nil
}

// blobStoreStatus returns this node's view of the store, or nil without one.
func (n *Node) blobStoreStatus() *nodepb.BlobStoreStatus {
	if !n.usesBlobStore() {
		return nil
	}
	usage := n.blobs.Usage()
	s := &nodepb.BlobStoreStatus{CachedBytes: usage.Bytes, Pending: usage.Pending, PendingBytes: usage.PendingBytes}
	if err := n.blobStore.problem.Load(); err != nil && *err != nil {
		s.Error = (&blob.RemoteError{Cause: *err}).Error()
	} else if usage.Err != nil {
		s.Error = usage.Err.Error()
	}
	own, shared := blobStoreName(n.cfg.BlobStore), blobStoreName(n.cluster.View().BlobStore().GetUrl())
	if own != "" && shared != "" && own != shared {
		s.Conflict = fmt.Sprintf("it ignores --blob-store %s, because the cluster uses %s; remove or correct the flag", own, shared)
	}
	if twin := n.blobStore.twin.Load(); twin != nil {
		s.Conflict = *twin
	}
	return s
}

// summarizeBlobStore adds up the nodes' replies. It returns nil if blobs are on the nodes' disks.
func (n *Node) summarizeBlobStore(replies map[*state.Member]*nodepb.StatusReply) (sum *wire.BlobStoreStatus, problems []wire.Alert) {
	view := n.cluster.View()
	if url := cmp.Or(view.BlobStore().GetUrl(), n.cfg.BlobStore); url != "" {
		sum = &wire.BlobStoreStatus{URL: blobStoreName(url) + "/" + string(n.cluster.ClusterID()), Unreported: view.MemberCount()}
	} else {
		return nil, nil
	}
	nodes := map[wire.Alert][]string{} // an outage gives all nodes the same problem
	for m, reply := range replies {
		s := reply.GetBlobStore()
		if s == nil {
			continue
		}
		sum.Unreported--
		sum.CachedBytes += s.GetCachedBytes()
		sum.Pending, sum.PendingBytes = sum.Pending+s.GetPending(), sum.PendingBytes+s.GetPendingBytes()
		for severity, text := range map[string]string{wire.Critical: s.GetError(), wire.Warning: s.GetConflict()} {
			if problem, fix := splitFix(text); text != "" {
				a := wire.Alert{Severity: severity, Text: problem, Remedy: fix}
				nodes[a] = append(nodes[a], m.Name)
			}
		}
	}
	for _, a := range slices.SortedFunc(maps.Keys(nodes), func(a, b wire.Alert) int { return cmp.Compare(a.Severity+a.Text, b.Severity+b.Text) }) {
		a.Text = fmt.Sprintf("%.200s: %s", strings.Join(slices.Sorted(slices.Values(nodes[a])), ", "), a.Text)
		problems = append(problems, a)
	}
	return sum, problems
}

// splitFix splits a text of the form "PROBLEM; FIX".
func splitFix(text string) (problem, fix string) {
	problem, fix, _ = strings.Cut(text, "; ")
	return problem, cmp.Or(fix, "see the node's log")
}

// checkBlobStore adds the doctor's findings about the store.
func (n *Node) checkBlobStore(r *report) {
	s := n.blobStoreStatus()
	if s == nil {
		return
	}
	result := wire.ResultWarning
	if s.GetError() != "" {
		result = wire.ResultFailed
	}
	text := cmp.Or(s.GetError(), s.GetConflict())
	if text == "" && s.GetPending() > 0 {
		text = fmt.Sprintf("%d blobs await migration; keep this node's disk until they are done", s.GetPending())
	}
	problem, fix := splitFix(text)
	r.add("blob store", cmp.Or(problem, fmt.Sprintf("%d of %d MiB cached", s.GetCachedBytes()>>20, n.cfg.BlobCache>>20)), text != "", result, fix)
}
