package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// watchInterval is how often a consumer compares positions, and so how old a checkpoint may be.
	// It also bounds each of those steps.
	watchInterval = 5 * time.Second
	// rewindMargin is how much is read again before the checkpoint's time, after a log has lost its end.
	rewindMargin = time.Minute
)

// checkpoint is Covey's copy of a group's position.
type checkpoint struct {
	// Topic is the topic's identity.
	Topic string
	// Original counts the partitions to which the trigger's start applies. Later ones are read whole.
	Original int32
	// Offsets are the committed ones, and UnixMs is when they last changed.
	Offsets map[int32]int64
	UnixMs  int64
}

// compare records what has happened to the topic and the group since the checkpoint, and then
// updates it. Its texts are the same on every node. If only the checkpoint fails, it returns the
// topic with the error.
func (c *consumer) compare(ctx context.Context) (t *topic, saved checkpoint, err error) {
	brief, cancel := context.WithTimeout(ctx, watchInterval)
	stored, unread := c.sink.Checkpoint(brief) // first, so that the server cannot be behind it
	cancel()
	if t, err = c.session.survey(ctx, c.feed); err != nil {
		return nil, saved, err
	} else if t.identity != c.identity {
		return nil, saved, errReplaced
	} else if unread != nil {
		return t, saved, fmt.Errorf("%w: %w", errStore, unread)
	}
	var incidents []error
	if json.Unmarshal(stored.Value, &saved) != nil {
		saved = checkpoint{Topic: t.identity, Original: t.original()}
	} else if saved.Topic != t.identity {
		saved = checkpoint{Topic: t.identity}
		incidents = append(incidents, connector.Explain(fmt.Errorf("topic %s was replaced by one with the ID %s, which Covey now reads", t.name, t.identity),
			"check whether the old one had records that had not run"))
	}
	next := saved
	next.Offsets = map[int32]int64{}
	maps.Copy(next.Offsets, saved.Offsets)
	for id, at := range t.committed {
		next.Offsets[id] = at
		if at < saved.Offsets[id] {
			incidents = append(incidents, connector.Explain(fmt.Errorf("group %s went back from offset %d in partition %d of topic %s", t.group, saved.Offsets[id], id, t.name),
				"if its offsets were reset or Kafka was restored, "+connector.ExpectRepeats))
		}
	}
	if len(next.Offsets) > len(t.committed) {
		incidents = append(incidents, connector.Explain(fmt.Errorf("group %s has lost its offsets in topic %s, so Covey continues from its own copy", t.group, t.name),
			connector.ExpectRepeats))
	}
	ctx, cancel = context.WithTimeout(ctx, watchInterval)
	defer cancel()
	for _, incident := range incidents {
		if err := c.incident(ctx, incident); err != nil {
			return t, saved, err
		}
	}
	if saved.UnixMs == 0 || !maps.Equal(next.Offsets, saved.Offsets) {
		next.UnixMs = time.Now().UnixMilli()
		stored.Value, _ = json.Marshal(next) // it has only text and numbers
		_, _ = c.sink.Commit(ctx, stored)    // another node or a later round stores it
	}
	return t, saved, nil
}

func (c *consumer) incident(ctx context.Context, what error) error {
	if err := c.sink.Incident(ctx, what); err != nil {
		return fmt.Errorf("%w: %w", errStore, err)
	}
	return nil
}

// resume decides where newly assigned partitions continue. It commits any offset that it changes.
func (c *consumer) resume(ctx context.Context, all map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	t, saved, unsaved := c.compare(ctx)
	if t == nil {
		return nil, unsaved
	}
	assigned := all[t.name]
	changed := map[int32]int64{}
	var starts map[int32]int64
	for id := range assigned {
		at, known := t.committed[id]
		beforeEnd := t.broken[id] != nil || at <= t.end[id]
		if known && at >= t.first[id] && beforeEnd {
			continue
		} else if !known && unsaved != nil {
			return nil, unsaved
		} else if !known {
			at, known = saved.Offsets[id]
		}
		switch {
		case known && t.broken[id] == nil:
			var err error
			if at, err = c.within(ctx, t, id, at, saved); err != nil {
				return nil, err
			}
		case known:
		case id >= saved.Original:
			at, known = t.first[id]
			assigned[id] = kgo.NewOffset().AtStart()
		default:
			if starts == nil {
				starts = c.session.after(ctx, t, c.feed.Start())
			}
			at, known = starts[id]
			assigned[id] = kgo.NewOffset().AfterMilli(c.feed.Start()) // the client looks it up once the partition works
		}
		if known {
			assigned[id] = kgo.NewOffset().At(at)
			changed[id] = at
		}
	}
	if len(changed) > 0 {
		c.mu.Lock() // the client may call this before Consume has stored it
		cl := c.kafka
		c.mu.Unlock()
		member, generation := cl.GroupMetadata()
		_ = c.session.commit(ctx, t, member, generation, changed) // otherwise the next owner decides again
	}
	return all, nil
}

// within returns the offset to read instead of one that the partition does not have, and records why.
func (c *consumer) within(ctx context.Context, t *topic, id int32, at int64, saved checkpoint) (int64, error) {
	if first := t.first[id]; at < first {
		return first, c.incident(ctx, connector.Explain(
			fmt.Errorf("offsets %d to %d in partition %d of topic %s were deleted before they had run", at, first-1, id, t.name),
			"publish them again if they matter, and raise the topic's retention"))
	} else if at <= t.end[id] {
		return at, nil
	}
	// An open transaction holds back t.end.
	if end, ok := c.session.list(ctx, t, listEnd, false)[id]; !ok || at <= end {
		return at, nil
	}
	again, ok := c.session.after(ctx, t, max(saved.UnixMs-rewindMargin.Milliseconds(), 1))[id]
	if !ok {
		return 0, t.broken[id]
	}
	return again, c.incident(ctx, lostEnd(t.name, id, at))
}

func lostEnd(topic string, id int32, at int64) error {
	return connector.Explain(fmt.Errorf("partition %d of topic %s went back behind offset %d, which Covey had reached", id, topic, at),
		"find out whether Kafka has lost records or was restored, and "+connector.ExpectRepeats)
}

// watch keeps the checkpoint and the partitions' problems current until ctx is done.
func (c *consumer) watch(ctx context.Context, restart func(error)) {
	for {
		t, _, err := c.compare(ctx)
		if errors.Is(err, errReplaced) {
			restart(nil)
		} else if errors.Is(err, kerr.UnknownTopicOrPartition) {
			restart(err)
		} else if t == nil && ctx.Err() == nil {
			c.problems.set(partGroup, c.explain(err), false)
		} else if t != nil {
			for id, err := range t.broken {
				c.problems.set(partName(id), connector.Explain(err, "start a broker that has a replica of it"), false)
			}
		}
		c.problems.expire()
		if !backoff.Sleep(ctx, watchInterval) {
			return
		}
	}
}

// begin gives a fresh group its offsets. If the group has members by now, it waits for them to do so.
func (s *session) begin(ctx context.Context, f *connector.Feed) error {
	for n := 0; ; n++ {
		t, err := s.survey(ctx, f)
		if err == nil {
			starts := s.after(ctx, t, f.Start())
			maps.DeleteFunc(starts, func(id int32, _ int64) bool { _, has := t.committed[id]; return has })
			if len(starts) == 0 {
				return nil
			} else if err = s.commit(ctx, t, "", -1, starts); err == nil {
				return nil
			}
		}
		if !backoff.Sleep(ctx, backoff.Exponential(commitInterval/10, commitInterval, n)) {
			return err
		}
	}
}

// commit stores offsets for a member of the group, or for a group that has none.
func (s *session) commit(ctx context.Context, t *topic, member string, generation int32, offsets map[int32]int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = t.group
	req.MemberID = member
	req.Generation = generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id}}
	for id, at := range offsets {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: id, Offset: at, LeaderEpoch: -1})
	}
	_ = stamp(t.identity)(req)
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	return refusalOf(resp)
}

// refusalOf returns the first error in the answer to a commit, which has one for each partition.
func refusalOf(resp *kmsg.OffsetCommitResponse) error {
	for _, one := range resp.Topics {
		if i := slices.IndexFunc(one.Partitions, func(p kmsg.OffsetCommitResponseTopicPartition) bool { return p.ErrorCode != 0 }); i >= 0 {
			return kerr.ErrorForCode(one.Partitions[i].ErrorCode)
		}
	}
	return nil
}

const stampPrefix = "covey:"

// stamp marks offsets with their topic. Kafka stores them by its name, so a late commit would
// otherwise skip the first records of its replacement.
func stamp(identity string) func(*kmsg.OffsetCommitRequest) error {
	return func(req *kmsg.OffsetCommitRequest) error {
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].Metadata = new(stampPrefix + identity)
			}
		}
		return nil
	}
}
