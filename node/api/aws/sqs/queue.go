package sqs

import (
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/auth"
)

type urlBody struct {
	QueueURL string `json:"QueueUrl" xml:"QueueUrl"`
}

func (c *call) queueURL() (any, error) {
	key, _, err := c.find(c.in.Owner, c.in.QueueName)
	return &urlBody{c.url(key)}, err
}

type listBody struct {
	URLs []string `json:"QueueUrls,omitempty" xml:"QueueUrl"`
}

func (c *call) list() (any, error) {
	app := c.app("")
	if err := c.principal.Allows(auth.Invoke, app); err != nil {
		return nil, err
	}
	out := &listBody{}
	for _, source := range c.cfg.View().Sources(app, state.QueueSource) {
		if strings.HasPrefix(source.GetName(), c.in.Prefix) {
			out.URLs = append(out.URLs, c.url(state.SourceKeyOf(source)))
		}
	}
	return out, nil
}

type attributesBody struct {
	Attributes stringMap `json:"Attributes,omitempty" xml:"Attribute"`
}

func (c *call) attributes() (any, error) {
	key, source, err := c.queue()
	if err != nil {
		return nil, err
	}
	found, err := c.cfg.Queues.Inspect(c.ctx(), key.String())
	if err != nil {
		return nil, err
	}
	info := &eventspb.QueueInfo{} // the broker does not list a queue until its first message
	for _, q := range found.GetQueues() {
		if q.GetQueue() == key.String() {
			info = q
		}
	}
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	all := map[string]string{
		"ApproximateNumberOfMessages":           number(info.GetReady()),
		"ApproximateNumberOfMessagesNotVisible": number(info.GetLeased()),
		"ApproximateNumberOfMessagesDelayed":    number(info.GetDelayed()),
		"CreatedTimestamp":                      number(uint64(source.GetCreatedUnixMs()) / 1000),
		"LastModifiedTimestamp":                 number(uint64(source.GetUpdatedUnixMs()) / 1000),
		"VisibilityTimeout":                     number(source.GetVisibilityTimeoutMs() / 1000),
		"DelaySeconds":                          number(source.GetDelayMs() / 1000),
		"MaximumMessageSize":                    number(maxMessageBytes),
		"QueueArn":                              "arn:aws:sqs:us-east-1:" + string(key.App) + ":" + key.Name,
	}
	if source.GetOrdered() {
		all["FifoQueue"] = "true"
	}
	return &attributesBody{selectAttributes(all, c.in.AttributeNames)}, nil
}

// purgeStep is the maximum number of messages that the broker removes per transaction.
const purgeStep = 10_000

// purge requires the deploy scope, as in the native API, because it discards accepted
// events.
func (c *call) purge() (any, error) {
	key, _, err := c.queue()
	if err == nil {
		err = c.principal.Allows(auth.Deploy, key.App)
	}
	if err != nil {
		return nil, err
	}
	for {
		out, err := c.cfg.Queues.Commit(c.ctx(), &eventspb.Txn{Purges: []*eventspb.Purge{{Queue: key.String()}}})
		if err != nil || out.GetMoved() < purgeStep {
			return &empty{}, err
		}
	}
}
