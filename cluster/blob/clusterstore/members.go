package clusterstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
)

// ring is what one view says about the permanent members. Ephemeral ones are unknown to the blob store.
type ring struct {
	view   *state.View
	ids    []string
	zones  map[string]string // of the members that have one
	voters int
}

func (s *Store) ring() *ring {
	view := s.cluster.View()
	if r := s.members.Load(); r != nil && r.view == view {
		return r
	}
	r := &ring{view: view, zones: map[string]string{}}
	for _, m := range view.PermanentMembers() {
		r.ids = append(r.ids, string(m.ID))
		if m.Role == clusterpb.Role_ROLE_VOTER {
			r.voters++
		}
		if zone := m.Labels[state.ZoneLabel]; zone != "" {
			r.zones[string(m.ID)] = zone
		}
	}
	s.members.Store(r)
	return r
}

// owners ranks the members as owners of a digest.
func (s *Store) owners(d blob.Digest) []string {
	r := s.ring()
	if len(r.zones) == 0 {
		return blob.Rank(d, r.ids)
	}
	return blob.Spread(blob.Rank(d, r.ids), func(node string) string { return r.zones[node] })
}

// nodes returns all members, also the ephemeral ones.
func (s *Store) nodes() (ids []string) {
	for _, m := range s.cluster.View().Members() {
		ids = append(ids, string(m.ID))
	}
	return ids
}

func (s *Store) member(node string) (m blob.Member) {
	if record := s.cluster.View().Member(state.NodeID(node)); record != nil {
		m.Leaving = record.Leaving
		m.Zone = record.Labels[state.ZoneLabel]
	}
	m.Alive, m.Since = s.cluster.AliveSince(state.NodeID(node))
	return m
}

// FollowPeers makes repair count again if a permanent member has changed since the last call.
func (s *Store) FollowPeers(peers []cluster.Peer) {
	ids := s.ring().ids
	permanent := slices.DeleteFunc(slices.Clone(peers), func(p cluster.Peer) bool { return !slices.Contains(ids, string(p.ID)) })
	if before := s.peers.Swap(&permanent); before == nil || !slices.Equal(*before, permanent) {
		s.Wake()
	}
}

// censusTimeout allows for a census of many millions of blobs.
const censusTimeout = 5 * time.Minute

// Detail says how much a caller of [Store.Copies] needs.
type Detail int

const (
	// Summary may come from the last census, if that still holds.
	Summary Detail = iota
	// Exact comes from a new census, and includes the digests of the absent blobs.
	Exact
)

// Copies asks the leader for the state of the replicas; see [blob.Store.Census].
func (s *Store) Copies(ctx context.Context, detail Detail) (blob.Census, error) {
	leader := s.cluster.Leader()
	if leader == "" {
		return blob.Census{}, fmt.Errorf("count the copies of blobs: %w", cluster.ErrNoLeader)
	}
	c, err := s.census.Ask(ctx, leader, detail)
	if err != nil {
		return c, errdefs.New(errdefs.ErrNoLeader, "the leader could not count the copies of blobs: "+status.Convert(err).Message())
	}
	return c, nil
}

func (s *Store) answerCensus(ctx context.Context, detail Detail) (blob.Census, error) {
	// Only the leader keeps its census up to date.
	c, err := s.Census(ctx, detail == Exact || !s.cluster.Group().IsLeader())
	if detail != Exact {
		c.Absent = nil
	}
	return c, err
}

// Missing is that of [blob.Store] for digests as the replicated state spells them. It ignores invalid ones.
func (s *Store) Missing(ctx context.Context, digests []string) (missing []string) {
	for _, d := range s.Store.Missing(ctx, slices.Collect(parseDigests(slices.Values(digests)))) {
		missing = append(missing, d.String())
	}
	return missing
}
