// Package sns lists topics and publishes to them through the Amazon SNS API.
package sns

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/format"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/auth"
)

// maxMessage is the same as for SQS, in bytes.
const maxMessage = 1 << 20

// topicsPerPage is the same as on AWS.
const topicsPerPage = 100

var batch = aws.BatchCodes{Empty: errEmptyBatchRequest, TooMany: errTooManyEntriesInBatchRequest, NotDistinct: errBatchEntryIdsNotDistinct}

var needs = map[string]permission.Action{
	"Publish":      permission.Send,
	"PublishBatch": permission.Send,
	"ListTopics":   "", // lists those that the function may describe
}

// New returns the service. It lists the topics that view has at the time of a request.
func New(publisher *publish.Publisher, view func() *state.View) *aws.Service {
	return &aws.Service{
		Model: describe(service{publisher, view}), Needs: needs, Invalid: errInvalidParameter, NotFound: errNotFound, Denied: errAuthorizationError,
		Remedies: map[string]string{"Subscribe": "Add a trigger on the topic to the app's covey.yaml, or until the next deploy run `covey trigger create NAME TARGET --topic TOPIC`. " +
			"The target is a function, queue/NAME, or connection/NAME for email and HTTP."},
	}
}

type service struct {
	publisher *publish.Publisher
	view      func() *state.View
}

func (s service) listTopics(_ context.Context, r *aws.Request, in *listTopicsInput) (*listTopicsResponse, error) {
	app := aws.App(r.Caller, "")
	if !r.Caller.IsFunction() {
		if err := r.Caller.Allows(auth.Invoke, app); err != nil {
			return nil, err
		}
	}
	out := new(listTopicsResponse)
	for _, source := range s.view().Sources(app, state.TopicSource) {
		name := source.GetName()
		if name < in.NextToken || !r.Caller.Lists(string(state.TopicSource), string(app), name) {
			continue
		}
		if len(out.Topics) == topicsPerPage {
			out.NextToken = name
			break
		}
		out.Topics = append(out.Topics, topic{TopicARN: arn.New("sns", name)})
	}
	return out, nil
}

func (s service) publish(ctx context.Context, r *aws.Request, in *publishInput) (*publishResponse, error) {
	if in.PhoneNumber != "" {
		return nil, errInvalidParameter.New("Covey does not support PhoneNumber; publish to a TopicArn.")
	}
	out, err := s.publishBatch(ctx, r, &publishBatchInput{
		TopicARN: cmp.Or(in.TopicARN, in.TargetARN),
		PublishBatchRequestEntries: []publishBatchRequestEntry{{
			Message: in.Message, Subject: in.Subject, MessageStructure: in.MessageStructure, MessageAttributes: in.MessageAttributes,
			MessageGroupID: in.MessageGroupID, MessageDeduplicationID: in.MessageDeduplicationID,
		}},
	})
	if err != nil {
		return nil, err
	}
	if len(out.Failed) > 0 {
		return nil, errInvalidParameter.New("%s", out.Failed[0].Message)
	}
	return &publishResponse{MessageID: out.Successful[0].MessageID, SequenceNumber: out.Successful[0].SequenceNumber}, nil
}

// publishBatch stores the valid entries atomically.
func (s service) publishBatch(ctx context.Context, r *aws.Request, in *publishBatchInput) (*publishBatchResponse, error) {
	entries := in.PublishBatchRequestEntries
	key, err := r.SourceByARN(state.TopicSource, "", in.TopicARN)
	if err != nil {
		return nil, err
	}
	if err := batch.Check(len(entries), func(i int) string { return entries[i].ID }); err != nil {
		return nil, err
	}
	var all []publish.Event
	var ids []string
	out := new(publishBatchResponse)
	fail := func(id string, err error) {
		out.Failed = append(out.Failed, batchResultErrorEntry{ID: id, Code: errInvalidParameter.Query, Message: err.Error(), SenderFault: true})
	}
	for _, entry := range entries {
		if e, err := event(r, entry); err != nil {
			fail(entry.ID, err)
		} else {
			all = append(all, e)
			ids = append(ids, entry.ID)
		}
	}
	if len(all) == 0 {
		return out, nil
	}
	receipts, err := s.publisher.Publish(ctx, key, all...)
	for i, receipt := range receipts {
		if err := aws.CheckDuplicate(receipt, errInvalidParameter); err != nil {
			fail(ids[i], err)
			continue
		}
		sent := publishBatchResultEntry{ID: ids[i], MessageID: receipt.GetId()}
		if all[i].Key != "" {
			sent.SequenceNumber = format.Sequence(receipt.GetSeq())
		}
		out.Successful = append(out.Successful, sent)
	}
	return out, err
}

func event(r *aws.Request, in publishBatchRequestEntry) (publish.Event, error) {
	e := publish.Event{
		Key: in.MessageGroupID, Dedup: in.MessageDeduplicationID, ContentType: "text/plain; charset=utf-8",
		Body: []byte(in.Message), Attributes: r.Attributes(),
	}
	if len(e.Body) > maxMessage {
		return e, errInvalidParameter.New("The message has %d bytes; the limit is %d.", len(e.Body), maxMessage)
	}
	if in.MessageStructure == "json" {
		var by struct{ Default, Lambda *string }
		if json.Unmarshal(e.Body, &by) != nil || by.Default == nil {
			return e, errInvalidParameter.New(`With MessageStructure json, the message must be an object with the string "default".`)
		}
		e.Body = []byte(*cmp.Or(by.Lambda, by.Default))
	}
	e.Attributes[events.AttrSubject] = in.Subject // even if empty, so that no attribute takes its place
	for name, v := range in.MessageAttributes {
		a, err := r.Attribute(name, v.DataType, v.StringValue, v.BinaryValue)
		if err != nil {
			return e, err
		}
		events.SetAttribute(e.Attributes, name, a)
	}
	if in.Subject == "" {
		delete(e.Attributes, events.AttrSubject)
	}
	return e, nil
}
