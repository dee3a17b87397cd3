package sqs

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/auth"
)

// Queues is the subset of the event broker that the handler uses.
type Queues interface {
	Lease(ctx context.Context, req *eventspb.LeaseRequest) ([]*events.Work, error)
	Extend(ctx context.Context, lease *eventspb.Lease, timeout time.Duration) error
	Settle(ctx context.Context, settles ...*eventspb.Settle) error
	Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error)
	Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error)
}

// Admit authenticates a request and reads its body with read. [auth.Verifier.Signed]
// implements it.
type Admit func(r *http.Request, service string, read func() ([]byte, error)) (auth.Principal, []byte, error)

// Config configures a Handler. All fields except Logger are required.
type Config struct {
	Queues    Queues
	Publisher *publish.Publisher
	View      func() *state.View
	Admit     Admit
	Clock     clock.Clock
	Logger    zerolog.Logger
}

// Handler serves the SQS API. It is safe for concurrent use.
type Handler struct {
	cfg Config
	log zerolog.Logger
}

var _ http.Handler = (*Handler)(nil)

// New returns a handler, or an error if cfg is incomplete.
func New(cfg Config) (*Handler, error) {
	if cfg.Queues == nil || cfg.Publisher == nil || cfg.View == nil || cfg.Admit == nil || cfg.Clock == nil {
		return nil, errors.New("configure sqs: Queues, Publisher, View, Admit and Clock are required")
	}
	return &Handler{cfg: cfg, log: cfg.Logger.With().Str("component", "sqs").Logger()}, nil
}

// Service is the SigV4 service name.
const Service = "sqs"

// maxBody limits the request size. It fits ten messages of 256 KiB in base64.
const maxBody = 4 << 20

// call holds the state of one request.
type call struct {
	*Handler
	r         *http.Request
	principal auth.Principal
	id        string
	in        input
	base      string // prefix of queue URLs
}

func (c *call) ctx() context.Context { return c.r.Context() }

// operation handles a request and returns a pointer to a struct that both protocols can
// encode.
type operation func(*call) (any, error)

func operations() map[string]operation {
	return map[string]operation{
		"SendMessage": (*call).send, "SendMessageBatch": (*call).sendBatch,
		"ReceiveMessage": (*call).receive,
		"DeleteMessage":  (*call).remove, "DeleteMessageBatch": (*call).removeBatch,
		"ChangeMessageVisibility": (*call).changeVisibility, "ChangeMessageVisibilityBatch": (*call).changeVisibilityBatch,
		"GetQueueUrl": (*call).queueURL, "GetQueueAttributes": (*call).attributes,
		"ListQueues": (*call).list, "PurgeQueue": (*call).purge,
	}
}

// WithAdmit returns a copy of h that authenticates callers with admit.
func (h *Handler) WithAdmit(admit Admit) *Handler {
	other := *h
	other.cfg.Admit = admit
	return &other
}

// ServeHTTP implements [http.Handler].
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := &call{Handler: h, r: r, id: ulid.Make().String(), base: "http://" + r.Host}
	if r.TLS != nil {
		c.base = "https://" + r.Host
	}
	read := func() ([]byte, error) { return budget.ReadAll(r.Context(), http.MaxBytesReader(w, r.Body, maxBody)) }
	who, body, err := h.cfg.Admit(r, Service, read)
	if err == nil {
		err = budget.From(r.Context()).Assign(budget.App, string(who.App))
	}
	p := protocolOf(r)
	if err != nil {
		p.fail(w, c, err)
		return
	}
	// A long poll can outlast the read deadline. Clearing it fails only on writers
	// without deadlines, as in some tests.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	c.principal = who
	name, err := p.parse(r, body, &c.in)
	if err != nil {
		p.fail(w, c, err)
		return
	}
	op := operations()[name]
	if op == nil {
		p.fail(w, c, errOperation)
		return
	}
	out, err := op(c)
	if err != nil {
		p.fail(w, c, err)
		return
	}
	p.respond(w, c, name, out)
}

// queue resolves the request's queue and authorizes the caller.
func (c *call) queue() (state.SourceKey, *clusterpb.Source, error) {
	path := strings.Trim(c.in.QueueURL, "/")
	if _, rest, ok := strings.Cut(path, "://"); ok {
		_, path, _ = strings.Cut(rest, "/")
	}
	account, name, ok := strings.Cut(path, "/")
	if !ok || c.in.QueueURL == "" {
		return state.SourceKey{}, nil, errNoQueue
	}
	return c.find(account, name)
}

func (c *call) find(account, name string) (state.SourceKey, *clusterpb.Source, error) {
	key := state.SourceKey{Kind: state.QueueSource, App: c.app(account), Name: name}
	if err := c.principal.Allows(auth.Invoke, key.App); err != nil {
		return key, nil, err
	}
	source := c.cfg.View().Source(key)
	if source == nil {
		return key, nil, errNoQueue
	}
	return key, source, nil
}

// app maps the account part of a queue URL to an app.
func (c *call) app(account string) state.AppName {
	if account != "" && (len(account) != 12 || strings.Trim(account, "0123456789") != "") {
		return state.AppName(account)
	}
	if c.principal.App != "" {
		return c.principal.App
	}
	return state.DefaultApp
}

func (c *call) url(key state.SourceKey) string {
	return c.base + "/" + string(key.App) + "/" + key.Name
}
