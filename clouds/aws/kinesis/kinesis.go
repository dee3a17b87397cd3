// Package kinesis writes and reads streams through the Amazon Kinesis API. A stream has one shard,
// and a record's sequence number is its position.
package kinesis

import (
	"cmp"
	"context"
	"strconv"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
)

// maxRecord is Kinesis's default limit. A larger record might not fit into an invocation.
const maxRecord = 1 << 20

var needs = map[string]permission.Action{
	"PutRecord": permission.Send, "PutRecords": permission.Send,
	"GetShardIterator": permission.Receive, "GetRecords": permission.Receive,
	"DescribeStream": permission.Describe, "ListShards": permission.Describe,
}

// Streams reads the records of streams.
type Streams interface {
	Read(ctx context.Context, req *eventspb.ReadRequest) (*eventspb.ReadResponse, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
}

// New returns the service.
func New(publisher *publish.Publisher, streams Streams) *aws.Service {
	return &aws.Service{
		Model: describe(service{publisher, streams}), Needs: needs, CBOR: true,
		Invalid: errInvalidArgument, NotFound: errResourceNotFound, Denied: errAccessDenied,
	}
}

type service struct {
	publisher *publish.Publisher
	streams   Streams
}

// open authorizes the operation on a stream that is given by its name or its ARN, and that must exist.
func (s service) open(ctx context.Context, r *aws.Request, stream string) (state.SourceKey, *clusterpb.Source, error) {
	key, err := r.ParseSource(state.StreamSource, "stream/", stream)
	if err != nil {
		return key, nil, err
	}
	source, err := s.source(ctx, r, key)
	return key, source, err
}

// source is open for a key. As in Covey's own API, a caller other than a function needs the read scope for records.
func (s service) source(ctx context.Context, r *aws.Request, key state.SourceKey) (*clusterpb.Source, error) {
	scope := auth.Read
	if r.Needs() == permission.Send || r.Needs() == permission.Describe && r.Caller.Allows(auth.Invoke, key.App) == nil {
		scope = auth.Invoke
	}
	if err := r.Caller.May(scope, permission.Request{Kind: string(key.Kind), App: string(key.App), Name: key.Name, Action: r.Needs()}); err != nil {
		return nil, err
	}
	return s.publisher.Source(ctx, key)
}

func dryRun() error {
	return errDryRunOperation.New("The request would have succeeded, but DryRun is set.")
}

func (s service) putRecord(ctx context.Context, r *aws.Request, in *putRecordInput) (*putRecordOutput, error) {
	out, err := s.putRecords(ctx, r, &putRecordsInput{
		StreamName: in.StreamName, StreamARN: in.StreamARN, DryRun: in.DryRun,
		Records: []putRecordsRequestEntry{{Data: in.Data, PartitionKey: in.PartitionKey}},
	})
	if err != nil {
		return nil, err
	}
	return &putRecordOutput{ShardID: format.Shard, SequenceNumber: out.Records[0].SequenceNumber, EncryptionType: out.EncryptionType}, nil
}

// putRecords stores all records or none.
func (s service) putRecords(ctx context.Context, r *aws.Request, in *putRecordsInput) (*putRecordsOutput, error) {
	key, _, err := s.open(ctx, r, cmp.Or(in.StreamARN, in.StreamName))
	if err != nil {
		return nil, err
	}
	var all []publish.Event
	for _, record := range in.Records {
		if len(record.Data) > maxRecord {
			return nil, aws.ErrValidation.New("A record has %d bytes; the limit is %d.", len(record.Data), maxRecord)
		}
		all = append(all, publish.Event{Key: record.PartitionKey, ContentType: "application/octet-stream", Body: record.Data, Attributes: r.Attributes()})
	}
	if in.DryRun {
		return nil, dryRun()
	}
	receipts, err := s.publisher.Publish(ctx, key, all...)
	out := &putRecordsOutput{FailedRecordCount: new(int64), EncryptionType: "NONE"}
	for _, receipt := range receipts {
		out.Records = append(out.Records, putRecordsResultEntry{ShardID: format.Shard, SequenceNumber: strconv.FormatUint(receipt.GetSeq(), 10)})
	}
	return out, err
}
