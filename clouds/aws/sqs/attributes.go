package sqs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/api/aws"
)

// SQS's limits, in seconds and bytes.
const (
	maxDelay        = 900
	maxWait         = 20
	maxVisibility   = 12 * 60 * 60
	maxMessageBytes = 1 << 20
)

// settable lists the attributes that clients can set. Policies and encryption accept only
// the value that turns them off: ignoring another would fake a protection.
var settable = map[string]struct {
	initial   string
	low, high uint64
	choices   []string
	fifo      bool // reported only for FIFO queues
}{
	"DelaySeconds":                  {high: maxDelay},
	"VisibilityTimeout":             {high: maxVisibility},
	"ReceiveMessageWaitTimeSeconds": {initial: "0", high: maxWait},
	"MaximumMessageSize":            {initial: "1048576", low: 1024, high: maxMessageBytes},
	"MessageRetentionPeriod":        {initial: "1209600", low: 60, high: 1209600}, // messages never expire
	"RedrivePolicy":                 {},
	"FifoQueue":                     {fifo: true, choices: []string{"false", "true"}},
	"ContentBasedDeduplication":     {fifo: true, initial: "false", choices: []string{"false", "true"}},
	"DeduplicationScope":            {fifo: true, initial: "queue", choices: []string{"queue", "messageGroup"}},
	"FifoThroughputLimit":           {fifo: true, initial: "perQueue", choices: []string{"perQueue", "perMessageGroupId"}},
	"SqsManagedSseEnabled":          {initial: "false", choices: []string{"false"}},
	"KmsDataKeyReusePeriodSeconds":  {low: 60, high: 86400},
	"KmsMasterKeyId":                {choices: []string{""}},
	"Policy":                        {choices: []string{""}},
	"RedriveAllowPolicy":            {choices: []string{""}},
}

// attribute returns the value of a settable attribute.
func (q queue) attribute(name string) string {
	switch name {
	case "DelaySeconds":
		return fmt.Sprint(q.GetDelayMs() / 1000)
	case "VisibilityTimeout":
		return fmt.Sprint(q.GetVisibilityTimeoutMs() / 1000)
	case "FifoQueue":
		return fmt.Sprint(q.GetOrdered())
	case "ContentBasedDeduplication":
		return fmt.Sprint(q.GetDeduplicate() || q.GetClientAttributes()[name] == "true")
	}
	return cmp.Or(q.GetClientAttributes()[name], settable[name].initial)
}

func (q queue) number(name string) int64 {
	n, _ := strconv.ParseInt(q.attribute(name), 10, 64) // configure has checked it
	return n
}

// configure validates attributes and sets them in q.
func (s service) configure(ctx context.Context, r *aws.Request, q queue, attributes map[string]string) error {
	for name, value := range attributes {
		a, known := settable[name]
		n, err := strconv.ParseUint(value, 10, 64)
		choice := slices.IndexFunc(a.choices, func(c string) bool { return strings.EqualFold(c, value) })
		switch {
		case !known:
			return errInvalidAttributeName.New("Unknown attribute %.80q.", name)
		case a.high > 0 && (err != nil || n < a.low || n > a.high):
			return errInvalidAttributeValue.New("%s is %.80q; it must be %d to %d.", name, value, a.low, a.high)
		case a.high > 0:
			value = fmt.Sprint(n)
		case choice >= 0:
			value = a.choices[choice]
		case a.choices != nil:
			return errInvalidAttributeValue.New("%s is %.80q; Covey supports only %q.", name, value, a.choices)
		case name == "RedrivePolicy" && value != "":
			if value, err = s.checkRedrive(ctx, r, q, value); err != nil {
				return err
			}
			q.MaxReceives = trigger.MaxReceives // so that the policy applies first
		}
		if name == "MessageRetentionPeriod" {
			r.Warnf("MessageRetentionPeriod has no effect, because messages never expire; purge the queue to remove old ones")
		}
		switch name {
		case "DelaySeconds":
			q.DelayMs = n * 1000
		case "VisibilityTimeout":
			q.VisibilityTimeoutMs = max(n*1000, 1) // 0 would mean the default
		case "FifoQueue":
			q.Ordered = value == "true"
		case "ContentBasedDeduplication":
			q.Deduplicate = value == "true"
		default:
			proto.Merge(q.Source, &clusterpb.Source{ClientAttributes: map[string]string{name: value}})
		}
	}
	return nil
}

// redrivePolicy is the value of the attribute RedrivePolicy.
type redrivePolicy struct {
	Target string      `json:"deadLetterTargetArn"`
	Count  json.Number `json:"maxReceiveCount"` // clients send a number or a string
}

func parseRedrive(text string) (p redrivePolicy, limit int64) {
	if text != "" && json.Unmarshal([]byte(text), &p) == nil {
		limit, _ = p.Count.Int64()
	}
	return p, limit
}

// checkRedrive returns a valid policy in its canonical form.
func (s service) checkRedrive(ctx context.Context, r *aws.Request, q queue, text string) (string, error) {
	p, limit := parseRedrive(text)
	account, name, ok := arn.Parse(p.Target, "sqs")
	inRange := 1 <= limit && limit < trigger.MaxReceives
	if !ok || len(p.Target) > 256 || !inRange {
		return "", errInvalidAttributeValue.New("RedrivePolicy needs a deadLetterTargetArn, and a maxReceiveCount of 1 to %d.", trigger.MaxReceives-1)
	}
	target := state.SourceKey{Kind: state.QueueSource, App: aws.App(r.Caller, account), Name: name}
	if err := r.May(permission.Send, target); err != nil {
		return "", err
	}
	if _, err := s.publisher.Source(ctx, target); err != nil {
		return "", err
	}
	if target.App != q.key.App || target == q.key {
		return "", errInvalidAttributeValue.New("The deadLetterTargetArn must be another queue of the app %s.", q.key.App)
	}
	canonical, err := json.Marshal(p)
	return string(canonical), err
}

func (s service) setQueueAttributes(ctx context.Context, r *aws.Request, in *setQueueAttributesRequest) error {
	return s.update(ctx, r, in.QueueURL, func(q queue) error {
		if v, ok := in.Attributes["FifoQueue"]; ok && !strings.EqualFold(v, q.attribute("FifoQueue")) {
			return errInvalidAttributeValue.New("FifoQueue can be set only when the queue is created.")
		}
		return s.configure(ctx, r, q, in.Attributes)
	})
}

func (s service) getQueueAttributes(ctx context.Context, r *aws.Request, in *getQueueAttributesRequest) (*getQueueAttributesResult, error) {
	q, err := s.open(ctx, r, in.QueueURL)
	if err != nil {
		return nil, err
	}
	found, err := s.broker.Inspect(ctx, events.SourceName(q.Source))
	if err != nil {
		return nil, err
	}
	var info *eventspb.QueueInfo // the broker does not list a queue until its first message
	for _, candidate := range found.GetQueues() {
		if candidate.GetQueue() == events.SourceName(q.Source) {
			info = candidate
		}
	}
	all := map[string]string{
		"ApproximateNumberOfMessages":           fmt.Sprint(info.GetReady()),
		"ApproximateNumberOfMessagesNotVisible": fmt.Sprint(info.GetLeased()),
		"ApproximateNumberOfMessagesDelayed":    fmt.Sprint(info.GetDelayed()),
		"CreatedTimestamp":                      fmt.Sprint(q.GetCreatedUnixMs() / 1000),
		"LastModifiedTimestamp":                 fmt.Sprint(q.GetUpdatedUnixMs() / 1000),
		"QueueArn":                              strings.Replace(arn.New("sqs", q.key.Name), arn.Account, q.account(r), 1),
	}
	for name, a := range settable {
		if value := q.attribute(name); value != "" && (!a.fifo || q.GetOrdered()) {
			all[name] = value
		}
	}
	return &getQueueAttributesResult{Attributes: selectAttributes(all, in.AttributeNames)}, nil
}

// selectAttributes returns the attributes that match wanted, or nil. A pattern is a name,
// "All", ".*", or a prefix followed by ".*".
func selectAttributes[V any](all map[string]V, wanted []string) map[string]V {
	out := map[string]V{}
	for name, value := range all {
		for _, want := range wanted {
			prefix, open := strings.CutSuffix(want, "*")
			byPrefix := open && strings.HasPrefix(name, strings.TrimSuffix(prefix, "."))
			if want == "All" || want == name || byPrefix {
				out[name] = value
			}
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}
