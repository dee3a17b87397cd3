package kafka

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/events/connector"
)

// These timestamps ask for a partition's ends.
const listEnd, listFirst = -1, -2

// topic is what the server says about a feed.
type topic struct {
	name, group string
	id          [16]byte
	// identity changes if the topic is replaced. Without topic IDs, it names only the cluster.
	identity string
	// denied means that the user may not read it.
	denied     bool
	partitions []int32
	// broken says why a partition lacks first and end. That does not affect the others.
	broken map[int32]error
	// first and end bound the committed records of each partition, and committed is the group's position.
	first, end, committed map[int32]int64
}

// describe returns a feed's topic without its offsets.
func (s *session) describe(ctx context.Context, f *connector.Feed) (*topic, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &f.Remote}}
	req.IncludeTopicAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil, err
	} else if len(resp.Topics) != 1 {
		return nil, kerr.UnknownTopicOrPartition
	}
	found := resp.Topics[0]
	if err := kerr.ErrorForCode(found.ErrorCode); err != nil {
		return nil, err
	}
	may := func(op kmsg.ACLOperation) bool { return found.AuthorizedOperations&(1<<op) != 0 }
	t := &topic{
		name: f.Remote, group: f.ServerGroup(), id: found.TopicID, identity: base64.RawURLEncoding.EncodeToString(found.TopicID[:]), broken: map[int32]error{},
		denied: may(kmsg.ACLOperationDescribe) && !may(kmsg.ACLOperationRead), // some servers list no operations
	}
	if t.id == [16]byte{} {
		t.identity = *cmp.Or(resp.ClusterID, &f.Connection) + "/" + t.name
	}
	for _, p := range found.Partitions {
		t.partitions = append(t.partitions, p.Partition)
		if p.Leader < 0 {
			t.broken[p.Partition] = kerr.LeaderNotAvailable
		}
	}
	return t, nil
}

// authorize returns a feed's topic if the user may read it and its group.
func (s *session) authorize(ctx context.Context, f *connector.Feed) (*topic, error) {
	t, err := s.describe(ctx, f)
	if err != nil {
		return nil, err
	} else if t.denied {
		return nil, kerr.TopicAuthorizationFailed
	}
	req := kmsg.NewPtrHeartbeatRequest() // it changes nothing, and needs the same permission as joining
	req.Group = t.group
	req.MemberID = "covey-check"
	resp, err := req.RequestWith(ctx, s)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		return nil, err
	}
	return t, nil
}

// survey returns a feed's topic with its offsets.
func (s *session) survey(ctx context.Context, f *connector.Feed) (*topic, error) {
	t, err := s.describe(ctx, f)
	if err != nil {
		return nil, err
	}
	// In this order, a consumer that keeps up is never outside its partition.
	t.first = s.list(ctx, t, listFirst, true)
	t.committed = map[int32]int64{}
	committed, err := kadm.NewClient(s.Client).FetchOffsets(ctx, t.group)
	if err == nil {
		err = committed.Error()
	}
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	for id, o := range committed[t.name] {
		if identity, ours := strings.CutPrefix(o.Metadata, stampPrefix); o.At >= 0 && (!ours || identity == t.identity) {
			t.committed[id] = o.At
		}
	}
	t.end = s.list(ctx, t, listEnd, true)
	return t, nil
}

// list looks up a timestamp in each partition that is not broken, and marks those that fail.
func (s *session) list(ctx context.Context, t *topic, timestamp int64, committed bool) map[int32]int64 {
	req := kmsg.NewPtrListOffsetsRequest()
	found := map[int32]int64{}
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.name}}
	if committed {
		req.IsolationLevel = 1
	}
	for _, id := range t.partitions {
		if t.broken[id] == nil {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: id, CurrentLeaderEpoch: -1, Timestamp: timestamp, MaxNumOffsets: 1})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, watchInterval)
	defer cancel()
	failure := error(kerr.LeaderNotAvailable)
	for _, shard := range s.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failure = shard.Err
			continue
		}
		for _, one := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range one.Partitions {
				if p.ErrorCode == 0 {
					found[p.Partition] = p.Offset
				} else {
					failure = kerr.ErrorForCode(p.ErrorCode)
				}
			}
		}
	}
	for _, id := range t.partitions {
		if _, ok := found[id]; !ok {
			t.broken[id] = cmp.Or(t.broken[id], failure)
		}
	}
	return found
}

// after returns the offset at which each partition that works reaches a time; 1 means its beginning.
func (s *session) after(ctx context.Context, t *topic, unixMs int64) map[int32]int64 {
	if unixMs == 1 {
		return maps.Clone(t.first)
	}
	found := s.list(ctx, t, unixMs, true)
	for id, at := range found {
		if at < 0 || at > t.end[id] { // the end is older, so that a record that arrives meanwhile is not skipped
			found[id] = t.end[id]
		}
	}
	return found
}

// original guesses how many partitions the topic had when the group began.
func (t *topic) original() (n int32) {
	for id := range t.committed {
		n = max(n, id+1)
	}
	return cmp.Or(n, int32(len(t.partitions)))
}
