package kinesis

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/api/aws"
)

const (
	// maxRecords and maxRead are Kinesis's limits for one GetRecords.
	maxRecords = 10_000
	maxRead    = 10 << 20
	// fullPage is the size in bytes from which a response takes no further record.
	fullPage = 2 << 20
	// maxHashKey is the end of the range of Kinesis's 128-bit hashes, all of which are the one shard's.
	maxHashKey = "340282366920938463463374607431768211455"
)

// iterator is a place in a stream. It grants nothing, so it needs no signature and never expires.
type iterator struct {
	app, name string
	from      uint64
	// sinceMs also skips the records before that time, unless it is 0.
	sinceMs int64
}

const iteratorFormat = "%s %s %d %d"

func (it iterator) String() string {
	return base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, iteratorFormat, it.app, it.name, it.from, it.sinceMs))
}

func parseIterator(text string) (it iterator, err error) {
	plain, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		_, err = fmt.Sscanf(string(plain), iteratorFormat, &it.app, &it.name, &it.from, &it.sinceMs)
	}
	if err != nil {
		return it, errInvalidArgument.New("Invalid ShardIterator; get one from GetShardIterator.")
	}
	return it, nil
}

func (s service) getShardIterator(ctx context.Context, r *aws.Request, in *getShardIteratorInput) (*getShardIteratorOutput, error) {
	key, source, err := s.open(ctx, r, cmp.Or(in.StreamARN, in.StreamName))
	if err != nil {
		return nil, err
	}
	if in.ShardID != format.Shard && in.ShardID != "0" { // Kinesis also takes the bare number
		return nil, errResourceNotFound.New("The stream %s has only the shard %s.", key.Name, format.Shard)
	}
	it := iterator{app: string(key.App), name: key.Name}
	switch in.ShardIteratorType {
	case "TRIM_HORIZON":
	case "LATEST":
		it.from, err = s.end(ctx, source)
	case "AT_SEQUENCE_NUMBER":
		it.from, err = parsePosition(in.StartingSequenceNumber)
	case "AFTER_SEQUENCE_NUMBER":
		it.from, err = parsePosition(in.StartingSequenceNumber)
		it.from++
	case "AT_TIMESTAMP":
		if in.Timestamp == nil {
			return nil, errInvalidArgument.New("AT_TIMESTAMP needs a Timestamp.")
		}
		it.sinceMs = in.Timestamp.UnixMilli()
	default:
		err = errInvalidArgument.New("%.64q is not a ShardIteratorType.", in.ShardIteratorType)
	}
	if err == nil && in.DryRun {
		err = dryRun()
	}
	return &getShardIteratorOutput{ShardIterator: it.String()}, err
}

func parsePosition(text string) (uint64, error) {
	position, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0, errInvalidArgument.New("The StartingSequenceNumber %.64q is not one of this stream.", text)
	}
	return position, nil
}

// end returns the position that a stream's next record will have.
func (s service) end(ctx context.Context, source *clusterpb.Source) (uint64, error) {
	found, err := s.streams.Inspect(ctx, events.SourceName(source))
	for _, stream := range found.GetStreams() {
		if stream.GetStream() == events.SourceName(source) {
			return stream.GetNewest() + 1, nil
		}
	}
	return 1, err
}

func (s service) getRecords(ctx context.Context, r *aws.Request, in *getRecordsInput) (*getRecordsOutput, error) {
	it, err := parseIterator(in.ShardIterator)
	if err != nil {
		return nil, err
	}
	key := state.SourceKey{Kind: state.StreamSource, App: state.AppName(it.app), Name: it.name}
	source, err := s.source(ctx, r, key)
	if err != nil {
		return nil, err
	}
	limit := *cmp.Or(in.Limit, new(int64(maxRecords)))
	if limit < 1 || limit > maxRecords {
		return nil, errInvalidArgument.New("Limit is %d; it must be 1 to %d.", limit, maxRecords)
	} else if in.DryRun {
		return nil, dryRun()
	}
	read := &eventspb.ReadRequest{Stream: events.SourceName(source), From: it.from, SinceUnixMs: it.sinceMs, Max: int32(limit)}
	page, err := s.streams.Read(ctx, read)
	if err != nil {
		return nil, err
	}
	if gap := publish.Gap(read, page); gap != "" {
		r.Warnf("stream %s: %s", key.Name, gap)
		it.from = page.GetNext() // so that an empty page warns only once
	}
	out := &getRecordsOutput{MillisBehindLatest: new(int64)}
	if out.Records, err = s.records(ctx, page.GetRecords()); err != nil {
		return nil, err
	}
	if n := len(out.Records); n > 0 {
		it.from = page.GetRecords()[n-1].GetPosition() + 1
		it.sinceMs = 0
		*out.MillisBehindLatest, err = s.behind(ctx, source, it.from)
	}
	out.NextShardIterator = it.String()
	return out, err
}

// records converts the start of a page. It fails only if it cannot read the first record, so that none is skipped.
func (s service) records(ctx context.Context, page []*eventspb.Record) ([]record, error) {
	all := []record{}
	size := 0
	for _, stored := range page {
		m := stored.GetMessage()
		data, err := s.publisher.Payload(ctx, m, maxRead)
		if err != nil && len(all) > 0 {
			break
		} else if errors.Is(err, errdefs.ErrTooLarge) || errors.Is(err, blob.ErrLost) {
			return nil, errInvalidArgument.New("Record %d cannot be read (%v); to skip it, get an iterator with AFTER_SEQUENCE_NUMBER.", stored.GetPosition(), err)
		} else if err != nil {
			return nil, fmt.Errorf("read record %d: %w", stored.GetPosition(), err)
		}
		all = append(all, record{
			SequenceNumber: strconv.FormatUint(stored.GetPosition(), 10), PartitionKey: cmp.Or(m.GetKey(), m.GetId()), Data: append([]byte{}, data...),
			ApproximateArrivalTimestamp: aws.TimeOf(time.UnixMilli(m.GetTimeUnixMs())), EncryptionType: "NONE",
		})
		size += len(data)
		if size >= fullPage {
			break
		}
	}
	return all, nil
}

// behind returns the age in milliseconds of the next record, or 0 if there is none. Readers stop at 0.
func (s service) behind(ctx context.Context, source *clusterpb.Source, from uint64) (int64, error) {
	page, err := s.streams.Read(ctx, &eventspb.ReadRequest{Stream: events.SourceName(source), From: from, Max: 1})
	if len(page.GetRecords()) == 0 {
		return 0, err
	}
	return max(time.Now().UnixMilli()-page.GetRecords()[0].GetMessage().GetTimeUnixMs(), 1), nil
}

func (s service) listShards(ctx context.Context, r *aws.Request, in *listShardsInput) (*listShardsOutput, error) {
	_, _, err := s.open(ctx, r, cmp.Or(in.StreamARN, in.StreamName))
	return &listShardsOutput{Shards: shardsAfter(in.ExclusiveStartShardID)}, err
}

func (s service) describeStream(ctx context.Context, r *aws.Request, in *describeStreamInput) (*describeStreamOutput, error) {
	key, source, err := s.open(ctx, r, cmp.Or(in.StreamARN, in.StreamName))
	hours := int64(source.GetRetentionMs()) / time.Hour.Milliseconds()
	return &describeStreamOutput{streamDescription{
		StreamName: key.Name, StreamARN: cmp.Or(in.StreamARN, arn.New("kinesis", "stream/"+key.Name)), StreamStatus: "ACTIVE",
		Shards: shardsAfter(in.ExclusiveStartShardID), RetentionPeriodHours: &hours, EncryptionType: "NONE", EnhancedMonitoring: []enhancedMetrics{},
		StreamCreationTimestamp: new(aws.Time), // Covey does not record it
	}}, err
}

func shardsAfter(id string) []shard {
	if id >= format.Shard {
		return []shard{}
	}
	return []shard{{
		ShardID: format.Shard, HashKeyRange: hashKeyRange{StartingHashKey: "0", EndingHashKey: maxHashKey},
		SequenceNumberRange: sequenceNumberRange{StartingSequenceNumber: "1"},
	}}
}
