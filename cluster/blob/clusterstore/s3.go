package clusterstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/s3store"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
)

// checkInterval is the interval between a node's checks of the S3 store.
const checkInterval = 5 * time.Second

// maxCollections limits the names of earlier collections that one reads. There is normally one.
const maxCollections = 100

// Test checks that the S3 store at url stores, lists and returns objects. An empty url passes.
func Test(ctx context.Context, url string) error {
	if url == "" {
		return nil
	}
	remote, err := openS3(url, "")
	if err == nil {
		defer remote.Close()
		err = remote.Test(ctx)
	}
	if err != nil {
		return fmt.Errorf("test --blob-store: %w", err)
	}
	return nil
}

// openS3 returns a client for the prefix that belongs to one cluster.
func openS3(url string, id state.ClusterID) (*s3store.Store, error) {
	at, err := s3store.Parse(url)
	if err != nil {
		return nil, err
	} else if id != "" {
		at = at.Join(string(id))
	}
	return s3store.New(at)
}

// claim writes a cluster's marker, and returns the record for its state.
func claim(ctx context.Context, url string, id state.ClusterID) (*clusterpb.BlobStore, error) {
	remote, err := openS3(url, id)
	if err != nil {
		return nil, err
	}
	defer remote.Close()
	const text = "A Covey cluster keeps its data here. It needs this object to recognize the store.\n"
	record := &clusterpb.BlobStore{Url: url, Marker: "marker-" + rand.Text()}
	return record, remote.Put(ctx, record.GetMarker(), strings.NewReader(text), int64(len(text)), blob.Sum([]byte(text)))
}

// usesRemote ignores the flag of a non-voter until the cluster has a store, because only a voter may choose one.
func (s *Store) usesRemote() bool {
	return s.cluster.View().BlobStore() != nil || s.cfg.URL != "" && s.IgnoredFlag() == nil
}

// IgnoredFlag returns an error while this node names a store that it may not choose for the cluster.
func (s *Store) IgnoredFlag() error {
	view := s.cluster.View()
	self := view.Member(s.cluster.ID())
	mayChoose := view.MemberCount() < 2 || self == nil || self.Role == clusterpb.Role_ROLE_VOTER
	if s.cfg.URL == "" || view.BlobStore() != nil || mayChoose {
		return nil
	}
	return errdefs.WithRemedy(errors.New("it ignores --blob-store, because only a voter can choose the cluster's store"), "restart a voter with the flag")
}

// remote implements blob.Config.Remote. It fails at once while the store hangs. Otherwise
// each retry of a write would wait for the timeout, as would each read from another node's cache.
func (s *Store) remote(ctx context.Context) (blob.Remote, error) {
	if err := s.problem.Load(); err != nil && errors.Is(*err, s3store.ErrStalled) {
		return nil, *err
	}
	return s.connect(ctx)
}

// connect returns the client, and dials if there is none yet.
func (s *Store) connect(ctx context.Context) (blob.Remote, error) {
	for {
		if remote := s.client.Load(); remote != nil {
			return remote, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case r := <-s.connecting.DoChan("", func() (any, error) { return nil, s.dial(ctx) }):
			if r.Err != nil && !errors.Is(r.Err, context.Canceled) { // another caller may have given up
				return nil, r.Err
			}
		}
	}
}

// dial sets the client. If the cluster has no store yet, it proposes this node's.
func (s *Store) dial(ctx context.Context) (err error) {
	view := s.cluster.View()
	if view.BlobStore() == nil {
		if view, err = s.cluster.Consistent(ctx); err != nil {
			return err
		}
	}
	if view.BlobStore() == nil {
		record, err := claim(ctx, s.cfg.URL, s.cluster.ClusterID())
		if err != nil {
			return err
		}
		if err := s.cluster.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_UseBlobStore{UseBlobStore: record}}); err != nil {
			return err
		}
		if view, err = s.cluster.Consistent(ctx); err != nil { // another node's may have come first
			return err
		}
	}
	url := view.BlobStore().GetUrl()
	if nameOf(s.cfg.URL) == nameOf(url) {
		url = s.cfg.URL // it may have another address for the same store
	}
	remote, err := openS3(url, s.cluster.ClusterID())
	if err != nil {
		return err
	}
	if err := s.findMarker(ctx, remote); err != nil || !s.client.CompareAndSwap(nil, remote) {
		remote.Close()
		return err
	}
	return nil
}

// announceCollection implements blob.Config.MayCollect. A copy of the cluster's data directories
// has the same ID and prefix, but other references. Each collection therefore commits a random
// name and then stores it. A stored name that the state lacks reveals such a twin, to both sides.
func (s *Store) announceCollection(ctx context.Context, remote blob.Remote) error {
	const dir = "collections/"
	var stored []string
	if err := remote.List(ctx, dir, func(name string, _ int64) bool { stored = append(stored, name); return len(stored) < maxCollections }); err != nil {
		return err
	}
	name := dir + rand.Text()
	if err := s.cluster.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_RecordCollection{RecordCollection: &clusterpb.RecordCollection{Name: name}}}); err != nil {
		return err
	}
	view, err := s.cluster.Consistent(ctx)
	if err != nil {
		return err
	}
	if err := remote.Put(ctx, name, strings.NewReader(name), int64(len(name)), blob.Sum([]byte(name))); err != nil {
		return err
	}
	var twin *error
	for _, old := range stored {
		if !slices.Contains(view.BlobStore().GetCollections(), old) {
			twin = new(errdefs.WithRemedy(errors.New("garbage is not collected, because a copy of this cluster has used its blob store"),
				fmt.Sprintf("once the copy is gone for good, delete %s/%s/%s", nameOf(view.BlobStore().GetUrl()), s.cluster.ClusterID(), old)))
		} else if err := remote.Delete(ctx, old); err != nil {
			return err
		}
	}
	s.twin.Store(twin)
	if twin != nil {
		return *twin
	}
	return nil
}

// findMarker checks that a store is reachable and is the cluster's.
func (s *Store) findMarker(ctx context.Context, remote *s3store.Store) error {
	record := s.cluster.View().BlobStore()
	body, _, err := remote.Get(ctx, record.GetMarker())
	if errors.Is(err, fs.ErrNotExist) {
		return errdefs.WithRemedy(
			fmt.Errorf("the store lacks %s/%s/%s, so it is not this cluster's", nameOf(record.GetUrl()), s.cluster.ClusterID(), record.GetMarker()),
			"correct the endpoint in --blob-store, or bring back the bucket's content")
	} else if err != nil {
		return err
	}
	return body.Close()
}

// nameOf returns a URL's bucket and prefix, or "" if it is empty.
func nameOf(url string) string {
	at, err := s3store.Parse(url)
	if err != nil {
		return ""
	}
	return at.String()
}

// watch keeps checking the store, so that an outage shows before a write fails.
func (s *Store) watch(ctx context.Context) error {
	deletionTested := false
	for ok := true; ok; ok = backoff.Sleep(ctx, checkInterval) {
		if !s.usesRemote() {
			continue
		}
		_, err := s.connect(ctx)
		if err == nil {
			err = s.findMarker(ctx, s.client.Load())
		}
		if err == nil && !deletionTested && s.client.Load().Versioned() { // the first garbage is collected only after a day
			deletionTested = s.client.Load().Test(ctx) == nil
		}
		switch before := s.problem.Swap(&err); {
		case ctx.Err() != nil:
		case err != nil && (before == nil || *before == nil):
			s.cfg.Logger.Error().Err(err).Msg("blob store is unavailable")
		case err == nil && (before == nil || *before != nil):
			s.cfg.Logger.Info().Str("url", s.cluster.View().BlobStore().GetUrl()).Msg("blob store is available")
		}
	}
	return nil
}

// Status is one node's view of the S3 store.
type Status struct {
	blob.Usage
	// URL is the prefix that belongs to the cluster.
	URL string
	// Conflict is set if the node's flag names another store, or if a copy of the cluster uses this one.
	Conflict error
	// Retained is set if deleting frees no space.
	Retained error
}

// Status returns nil if blobs are on the nodes' disks. Otherwise its Err says why the node cannot
// use the S3 store. It does not block.
func (s *Store) Status() *Status {
	if !s.usesRemote() {
		return nil
	}
	own := nameOf(s.cfg.URL)
	shared := nameOf(s.cluster.View().BlobStore().GetUrl())
	status := &Status{Usage: s.Usage(), URL: cmp.Or(shared, own) + "/" + string(s.cluster.ClusterID())}
	if err := s.problem.Load(); err != nil && *err != nil {
		status.Err = &blob.RemoteError{Cause: *err}
	}
	if remote := s.client.Load(); remote != nil {
		status.Retained = remote.Retained()
	}
	if twin := s.twin.Load(); twin != nil {
		status.Conflict = *twin
	} else if own != "" && shared != "" && own != shared {
		status.Conflict = errdefs.WithRemedy(
			fmt.Errorf("it ignores --blob-store %s, because the cluster uses %s", own, shared), "remove or correct the flag")
	}
	return status
}
