package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/egress"
	"github.com/covey-dev/covey/internal/printable"
)

// sendTimeout bounds one attempt, from unsealing the credentials to the server's answer.
const sendTimeout = 30 * time.Second

// maxMessage limits an error, which may quote the server.
const maxMessage = 1 << 10

// ErrUndeliverable means that another attempt would fail in the same way.
var ErrUndeliverable = errors.New("undeliverable")

// StatusError is an HTTP response other than 2xx. Redirects are not followed, because they
// would carry the credentials elsewhere.
type StatusError struct {
	Code int
	// RetryAfter is the response's Retry-After header, if any.
	RetryAfter string
}

// Error implements error.
func (e *StatusError) Error() string {
	return fmt.Sprintf("the response was %d %s", e.Code, http.StatusText(e.Code))
}

// Event is what a receiver gets, and what its templates can refer to.
type Event struct {
	ID, Key     string
	Time        time.Time
	Attributes  map[string]string
	ContentType string
	Body        []byte
}

// EventOf converts a message whose payload has been fetched.
func EventOf(m *eventspb.Message) Event {
	return Event{
		ID: m.GetId(), Key: m.GetKey(), Time: time.UnixMilli(m.GetTimeUnixMs()),
		Attributes: m.GetAttributes(), ContentType: m.GetContentType(), Body: m.GetBody(),
	}
}

// Sender sends events to receivers. It is safe for concurrent use.
type Sender struct {
	// Connection returns a connection, or nil.
	Connection func(app state.AppName, name string) *clusterpb.Connection
	// Unseal decrypts what was sealed under name.
	Unseal func(ctx context.Context, name string, sealed []byte) ([]byte, error)
	// Dial connects to HOST:PORT if the receiver may reach it.
	Dial func(ctx context.Context, e *clusterpb.Connection, address string) (net.Conn, error)
	// Roots verifies the servers' certificates. Nil means the machine's authorities.
	Roots *x509.CertPool
}

// Send makes one attempt to deliver an event, and blocks for at most 30 s. The error may be
// a [*StatusError], [ErrUndeliverable], [state.ErrPaused] or an error of Dial. After any other, the server may
// have received the event.
func (s *Sender) Send(ctx context.Context, app, name string, event Event) error {
	e := s.Connection(state.AppName(app), name)
	if !state.IsReceiver(e) {
		return fmt.Errorf("there is no HTTP or SMTP connection %s/%s", app, name)
	} else if err := state.CheckNotPaused(e); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	a, err := s.prepare(ctx, e, event)
	switch {
	case err != nil:
	case isMail(a.url):
		err = a.mail(ctx)
	default:
		err = a.request(ctx)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return fmt.Errorf("send to %s: %w", e.GetUrl(), printable.Error(err, maxMessage))
	}
	return nil
}

// attempt holds everything that one send needs.
type attempt struct {
	receiver *clusterpb.Connection
	event    Event
	url      *url.URL
	headers  map[string]string
	body     []byte
	dial     func(ctx context.Context, network, address string) (net.Conn, error)
	roots    *x509.CertPool
}

// prepare unseals the credentials and renders the body.
func (s *Sender) prepare(ctx context.Context, e *clusterpb.Connection, event Event) (*attempt, error) {
	secret, err := s.Unseal(ctx, SealName(e), e.GetSealed())
	if err != nil {
		return nil, fmt.Errorf("unseal the credentials (after a restore, create the connection again with --replace): %w", err)
	}
	var c credentials
	if err := json.Unmarshal(secret, &c); err != nil {
		return nil, fmt.Errorf("decode the credentials: %w", err)
	}
	a := &attempt{receiver: e, event: event, headers: c.Headers, body: event.Body, roots: s.Roots}
	a.dial = func(_ context.Context, _, address string) (net.Conn, error) { return s.Dial(ctx, e, address) }
	if a.url, err = url.Parse(c.URL); err != nil {
		return nil, fmt.Errorf("%w: the URL is invalid", ErrUndeliverable) // err would quote it
	}
	if e.GetBody() == "" {
		return a, nil
	}
	text, err := event.render(e.GetBody(), e.GetContentType())
	a.body = []byte(text)
	return a, err
}

func (a *attempt) address() string {
	return net.JoinHostPort(a.url.Hostname(), cmp.Or(a.url.Port(), strconv.Itoa(defaultPort(a.url.Scheme))))
}

// deliveryID identifies this content for this receiver. It covers the body, because a retry
// may send the first event of a batch alone.
func (a *attempt) deliveryID() string {
	hash := sha256.New()
	fmt.Fprintln(hash, SealName(a.receiver), a.event.ID)
	hash.Write(a.body)
	return hex.EncodeToString(hash.Sum(nil)[:16])
}

// request sends the event over HTTP. It uses a new connection, because whether an address
// may be reached depends on the receiver and can change.
func (a *attempt) request(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, cmp.Or(a.receiver.GetMethod(), http.MethodPost), a.url.String(), bytes.NewReader(a.body))
	if err != nil {
		return fmt.Errorf("%w: the request is invalid", ErrUndeliverable)
	}
	req.Header.Set("User-Agent", "covey")
	req.Header.Set("Content-Type", cmp.Or(a.receiver.GetContentType(), a.event.ContentType, "application/json"))
	req.Header.Set("Idempotency-Key", a.deliveryID())
	if trace := a.event.Attributes[events.AttrTrace]; trace != "" {
		req.Header.Set("Traceparent", trace)
	}
	if user := a.url.User; user != nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
	for name, value := range a.headers {
		req.Header.Set(name, value)
	}
	// Unlike a Client, a Transport neither follows redirects nor quotes the URL in errors.
	transport := http.Transport{
		DialContext: a.dial, TLSClientConfig: &tls.Config{RootCAs: a.roots}, TLSHandshakeTimeout: sendTimeout,
		DisableKeepAlives: true, MaxResponseHeaderBytes: egress.MaxHeader,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	_ = resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return &StatusError{Code: resp.StatusCode, RetryAfter: resp.Header.Get("Retry-After")}
	}
	return nil
}
