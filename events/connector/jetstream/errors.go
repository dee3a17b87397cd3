package jetstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events/connector"
)

// The server's codes for which the library has no names.
const (
	codeAccountFull      = 10002
	codeNoPeers          = 10005
	codeNoLeader         = 10008
	codeServerFull       = 10023
	codeMaxConsumers     = 10026
	codeInvalidStream    = 10052
	codeMessageTooLarge  = 10054
	codeNotClustered     = 10074
	codeStoreFailed      = 10077
	codeHeaderTooLarge   = 10097
	codeWorkQueueTaken   = 10099
	codeWorkQueueOverlap = 10100
	codeWorkQueueStart   = 10101
	codeSealed           = 10109
	codeMaxBytesRequired = 10113
	codeNoTier           = 10120
	codeMaxAckPending    = 10121
	codeDuplicatePending = 10158
	codeTooManyRequests  = 10167
)

var errLost = connector.Explain(errors.New("the connection is lost"), "check that nats-server runs")

func codeOf(err error) jetstream.ErrorCode {
	if e, ok := errors.AsType[*jetstream.APIError](err); ok {
		return e.ErrorCode
	}
	return 0
}

// isRefusal reports whether the error of a publish proves that the stream has not stored the message.
// The listed answers are those that nats-server gives before it proposes a message to the replicas, or
// as the result of storing it. An error that is not listed, such as one of a later version, proves nothing.
func isRefusal(err error) bool {
	answer, ok := errors.AsType[*jetstream.APIError](err)
	if !ok {
		return errors.Is(err, jetstream.ErrNoStreamResponse) // no server has taken it
	}
	switch answer.ErrorCode {
	case codeAccountFull, codeMessageTooLarge, codeHeaderTooLarge, codeSealed, codeTooManyRequests:
		return true
	case codeStoreFailed: // the code also stands for a failure of the leader's disk, when the other replicas have the message
		return slices.Contains([]string{"maximum messages exceeded", "maximum bytes exceeded", "maximum messages per subject exceeded"}, answer.Description)
	}
	return false
}

// denial is a missing permission. The server reports it apart from the request, which gets no answer.
type denial struct {
	error
	subject string
	at      time.Time
}

// deniedSubject returns the subject that a permission violation names, and "" for other errors.
func deniedSubject(err error) string {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return ""
	}
	_, rest, _ := strings.Cut(err.Error(), `"`)
	subject, _, _ := strings.Cut(rest, `"`)
	return subject
}

// observe is the connection's error handler.
func (c *client) observe(conn *nats.Conn, _ *nats.Subscription, err error) {
	if subject := deniedSubject(err); subject != "" {
		c.denied.Store(&denial{connector.Explain(err, "allow that in the user's permissions"), subject, time.Now()})
		if strings.HasPrefix(subject, nats.InboxPrefix) {
			conn.Close() // the library subscribes to its answers only once
		}
	}
}

// permitted tests the subjects on which a consumer pulls and acknowledges, with messages that do nothing.
func (c *client) permitted(ctx context.Context, js jetstream.JetStream, f *connector.Feed) error {
	conn := js.Conn()
	name := f.Remote + "." + f.ServerGroup()
	before := conn.LastError()
	err := errors.Join(conn.Publish(c.api()+"CONSUMER.MSG.NEXT."+name, nil), conn.Publish("$JS.ACK."+name+".1.0.0.0.0", []byte("+WPI")), conn.FlushWithContext(ctx))
	if last := conn.LastError(); !errors.Is(last, before) && strings.Contains(deniedSubject(last), name) {
		return connector.Explain(last, "allow the user to publish to "+c.api()+"> and $JS.ACK.>")
	}
	return err
}

// explain adds the likely fix to an error.
func (c *client) explain(err error) error {
	silent := errors.Is(err, nats.ErrTimeout) || errors.Is(err, context.DeadlineExceeded)
	d := c.denied.Load()
	justDenied := d != nil && time.Since(d.at) < 2*requestTimeout
	if (silent || errors.Is(err, nats.ErrConnectionClosed)) && justDenied {
		return d.error
	}
	remedy := ""
	switch code := codeOf(err); {
	case silent:
		remedy = "check that this is the client port of a running server, and that the user may publish to " + c.api() + ">"
	case errors.Is(err, errPending):
		remedy = "check that the stream has a leader and room; NATS 2.10 may keep this answer for the same deduplication key until its duplicate window ends"
	case errors.Is(err, nats.ErrSecureConnWanted) && c.server.Password != "":
		remedy = "the server has no TLS; turn that on or, to send the credentials in the clear, use nats://HOST?mechanism=plain"
	case errors.Is(err, nats.ErrSecureConnWanted):
		remedy = "the server has no TLS; use nats://"
	case errors.Is(err, nats.ErrNoResponders), errors.Is(err, jetstream.ErrJetStreamNotEnabled), errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		remedy = "start nats-server with --jetstream, enable it for the account, and check any ?domain= in the URL"
	case errors.Is(err, jetstream.ErrStreamNotFound):
		remedy = "create it, or see `nats stream ls`"
	case errors.Is(err, jetstream.ErrInvalidStreamName):
		remedy = "set remote to a name without dots"
	case errors.Is(err, jetstream.ErrInvalidConsumerName), errors.Is(err, jetstream.ErrNotPullConsumer):
		remedy = "set group to the name of a pull consumer, without dots"
	case code == codeNoLeader:
		remedy = "check that most of the cluster's servers run, and reach each other"
	case code == codeMaxConsumers:
		remedy = "delete a consumer, or raise max_consumers for the stream or the account"
	case code == codeWorkQueueTaken, code == codeWorkQueueOverlap:
		remedy = "a work queue has one consumer; name it as the trigger's group, or delete it"
	}
	return connector.Explain(err, remedy)
}

// explainStream is explain for a request about a feed's stream or consumer.
func (c *client) explainStream(f *connector.Feed, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("stream %s: %w", f.Remote, c.explain(err))
}
