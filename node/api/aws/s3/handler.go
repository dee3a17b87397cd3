package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/internal/idleio"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// Buckets knows which buckets there are.
type Buckets interface {
	// Has reports whether a bucket exists. It must know of each one whose making was
	// answered, on whichever node.
	Has(ctx context.Context, app, name string) (bool, error)
	// List returns the buckets of an app by name.
	List(app string) []BucketInfo
	// Create makes a bucket, or returns [ErrBucketExists].
	Create(ctx context.Context, app, name string) error
	// Delete deletes an empty bucket.
	Delete(ctx context.Context, app, name string) error
}

// BucketInfo is a bucket in a list.
type BucketInfo struct {
	Name    string
	Created time.Time
}

// Admit finds out who sends a request, by its head. The body is the request's content,
// which is proven once it was read to its end. [access.Requests.Object] is one.
type Admit func(r *http.Request) (auth.Principal, *sigv4.Body, error)

// Config is what a Handler needs. All but Logger and Registerer are required.
type Config struct {
	Objects *bucket.Store
	Buckets Buckets
	Admit   Admit
	// Patience is how long a client may send nothing of a body. Too low cuts off bad
	// networks; too high lets slow clients hold connections.
	Patience   time.Duration
	Logger     zerolog.Logger
	Registerer prometheus.Registerer
}

// Handler answers requests to S3. It is safe for concurrent use.
type Handler struct {
	cfg     Config
	log     zerolog.Logger
	metrics *prometheus.HistogramVec
}

var _ http.Handler = (*Handler)(nil)

// New returns a handler, or an error if something is missing.
func New(cfg Config) (*Handler, error) {
	if cfg.Objects == nil || cfg.Buckets == nil || cfg.Admit == nil || cfg.Patience <= 0 {
		return nil, errors.New("configure s3: Objects, Buckets, Admit and Patience are required")
	}
	h := &Handler{cfg: cfg, log: cfg.Logger.With().Str("component", "s3").Logger()}
	h.metrics = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: "covey", Subsystem: "s3", Name: "request_seconds", Help: "Requests to buckets by operation and status.",
		Buckets: []float64{.001, .005, .025, .1, .5, 2, 10, 60},
	}, []string{"operation", "status"})
	if cfg.Registerer != nil {
		if err := cfg.Registerer.Register(h.metrics); err != nil {
			return nil, fmt.Errorf("register s3 metrics: %w", err)
		}
	}
	return h, nil
}

// call is one request.
type call struct {
	*Handler
	w     http.ResponseWriter
	r     *http.Request
	query map[string][]string
	body  *sigv4.Body
	who   auth.Principal
	id    string
	at    bucket.Bucket // Name is empty for the service itself
	key   string        // empty for the bucket
	// status is what was answered.
	status int
}

func (c *call) ctx() context.Context { return c.r.Context() }

// WithAdmit returns the same service with another way of identifying callers.
func (h *Handler) WithAdmit(admit Admit) *Handler {
	other := *h
	other.cfg.Admit = admit
	return &other
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	begin := time.Now()
	body := idleio.NewReader(w, r.Body, h.cfg.Patience)
	r = r.WithContext(r.Context()) // a copy: net/http looks at the body of its own when it ends
	r.Body = io.NopCloser(body)
	c := &call{Handler: h, w: w, r: r, id: ulid.Make().String(), status: http.StatusOK}
	w.Header().Set("X-Amz-Request-Id", c.id)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	name, err := c.serve()
	if err != nil {
		c.fail(err)
	}
	h.metrics.WithLabelValues(name, strconv.Itoa(c.status)).Observe(time.Since(begin).Seconds())
}

// serve authenticates, finds the operation, authorises and runs it.
func (c *call) serve() (name string, err error) {
	name = "unknown"
	if c.who, c.body, err = c.cfg.Admit(c.r); err != nil {
		return name, err
	}
	c.r = c.r.WithContext(events.WithCause(c.ctx(), map[string]string{events.AttrCaller: string(c.who.ID)}))
	if err := c.locate(); err != nil {
		return name, err
	}
	op, err := c.operation()
	if err != nil {
		return name, err
	}
	if err := c.who.Allows(op.action, appName(c.at.App)); err != nil {
		return op.name, err
	}
	if err := refuseUnsupported(c.r.Header); err != nil {
		return op.name, err
	}
	if c.at.Name != "" && op.name != "CreateBucket" {
		ok, err := c.cfg.Buckets.Has(c.ctx(), c.at.App, c.at.Name)
		if err != nil {
			return op.name, err
		}
		if !ok {
			return op.name, errNoBucket
		}
	}
	if c.r.Header.Get("Expect") != "" && c.r.ContentLength == 0 {
		// net/http only says "continue" when there is something to come. AWS's clients
		// ask for empty objects too, and get lost without it.
		c.w.WriteHeader(http.StatusContinue)
	}
	return op.name, op.run(c)
}
