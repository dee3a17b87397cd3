package jetstream

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/events/eventspb"
)

// errPending answers a message whose ID the stream's leader has seen, but not committed. The first copy
// may yet be stored, or be lost with that leader. Servers from 2.11 say so with an error. Those from
// 2.10.14 acknowledge a duplicate with the sequence 0, also if they have refused the first copy.
var errPending = errors.New("an earlier attempt to store the message is not committed")

// Append implements connector.Producer.
func (c *client) Append(ctx context.Context, f *connector.Feed, txn *eventspb.Txn, messages []*eventspb.Message) ([]*eventspb.Receipt, error) {
	js, err := c.connect(ctx)
	if err != nil {
		return nil, connector.Declined(err)
	} else if !js.Conn().IsConnected() {
		return nil, connector.Declined(errLost)
	}
	subject, err := c.subject(ctx, js, f)
	if err != nil {
		return nil, err
	}
	all := make([]*nats.Msg, len(messages))
	appends := txn.GetAppends()
	request := cmp.Or(txn.GetDedup(), rand.Text())
	for i, m := range messages {
		all[i] = &nats.Msg{Subject: subject, Data: m.GetBody(), Header: nats.Header{}}
		m.Body = nil
		all[i].Header.Set(envelopeHeader, base64.RawStdEncoding.EncodeToString(events.Encode(m)))
		dedup := cmp.Or(appends[i].GetDedup(), fmt.Sprintf("%s#%d", request, i))
		all[i].Header.Set(jetstream.MsgIDHeader, base64.RawStdEncoding.EncodeToString([]byte(dedup)))
		switch limit := js.Conn().MaxPayload(); {
		case appends[i].GetDelayMs() > 0:
			return nil, fmt.Errorf("a delay is %w by JetStream", connector.ErrRefused)
		case m.GetKey() != "" && !f.Source.GetOrdered():
			return nil, fmt.Errorf("order by key is %w by JetStream; leave the key out, or make the whole queue ordered", connector.ErrRefused)
		case int64(all[i].Size()) > limit && limit > 0:
			return nil, fmt.Errorf("a message of over %d bytes is %w by the server; raise its max_payload", limit, connector.ErrRefused)
		}
	}
	receipts, err := c.publish(ctx, js, f, all)
	if err != nil {
		c.subjects.Delete(f.Group)
		return nil, err
	}
	for i, m := range messages {
		receipts[i].Id = m.GetId()
	}
	return receipts, nil
}

// publish has three outcomes. The messages are stored if each has got a sequence. They are declined if the
// server has refused each for a reason that [isRefusal] knows. After any other error, some may be stored.
func (c *client) publish(ctx context.Context, js jetstream.JetStream, f *connector.Feed, all []*nats.Msg) ([]*eventspb.Receipt, error) {
	futures := make([]jetstream.PubAckFuture, len(all))
	sent := time.Now()
	for i, m := range all {
		var err error
		if futures[i], err = js.PublishMsgAsync(m); err != nil {
			return nil, c.explain(err)
		}
	}
	var receipts []*eventspb.Receipt
	var refusal error
	for i := 0; i < len(futures); {
		select {
		case ack := <-futures[i].Ok():
			if ack.Sequence == 0 {
				return nil, c.explainStream(f, errPending)
			}
			receipts = append(receipts, &eventspb.Receipt{Seq: ack.Sequence, Duplicate: ack.Duplicate})
			i++
		case err := <-futures[i].Err():
			if codeOf(err) == codeDuplicatePending {
				err = errPending
			}
			if !isRefusal(err) {
				return nil, c.explainStream(f, err)
			}
			refusal = connector.Explain(fmt.Errorf("stream %s: %w", f.Remote, err), "check the stream, its leader and its limits with `nats stream info`")
			i++
		case <-time.After(pullWait / 10):
			d := c.denied.Load()
			denied := d != nil && d.at.After(sent) && d.subject == all[i].Subject
			if i == 0 && denied {
				return nil, connector.Declined(d.error)
			}
		case <-ctx.Done():
			return nil, c.explain(ctx.Err())
		}
	}
	switch {
	case refusal == nil:
		return receipts, nil
	case len(receipts) == 0:
		return nil, connector.Declined(refusal)
	}
	return nil, refusal
}

// subject returns a subject that the feed's stream stores.
func (c *client) subject(ctx context.Context, js jetstream.JetStream, f *connector.Feed) (string, error) {
	if known, ok := c.subjects.Load(f.Group); ok {
		return known.(string), nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, err := js.Stream(ctx, f.Remote)
	if err == nil && stream.CachedInfo().Config.Retention == jetstream.InterestPolicy {
		// Such a stream gives a message a sequence, and drops it unless a consumer exists.
		if _, err = stream.Consumer(ctx, f.ServerGroup()); errors.Is(err, jetstream.ErrConsumerNotFound) {
			_, err = put(ctx, stream.CreateConsumer, configOf(f))
		}
	}
	if err != nil {
		return "", connector.Declined(c.explainStream(f, err))
	}
	subjects := stream.CachedInfo().Config.Subjects
	if len(subjects) == 0 {
		return "", fmt.Errorf("publishing is %w: stream %s has no subject", connector.ErrRefused, f.Remote)
	}
	subject := strings.NewReplacer("*", "covey", ">", "covey").Replace(subjects[0])
	c.subjects.Store(f.Group, subject)
	return subject, nil
}
