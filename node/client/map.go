package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// MaxMapParallel is the most calls that [Client.Map] has made and not yet reported. In order, that is
	// also how far it runs ahead of an input that is slow or is being retried.
	MaxMapParallel = 10_000
	// MaxMapRun is the longest name of a run. The ID of a call must have room for more.
	MaxMapRun = 26
	// MaxMapBatch is the limit of [MapOptions.Batch].
	MaxMapBatch = 1000

	defaultMapPatience = 5 * time.Minute
)

// ErrFirstFailed ends a run whose first inputs have all failed; see [MapOptions.StopAfter].
var ErrFirstFailed = errors.New("the first inputs have all failed")

// MapInput is one input of [Client.Map]. Its payload is one of Body, Open and Object.
type MapInput struct {
	// Name, such as a path, and Number, such as that of a line, tell the input from others with the same
	// payload. One of them must be set, and a resumed run must give the same ones.
	Name   string
	Number uint32

	Body []byte
	// Open reads a payload of Size bytes, whose digest is SHA256. Map may call it several times, on any goroutine.
	Open   func() (io.ReadCloser, error)
	SHA256 [sha256.Size]byte
	// Object is an object of Size bytes. It needs its ETag.
	Object *wire.ObjectRef
	Size   int64

	// InputName is the name that the function gets; see [wire.Submission.Name]. The inputs of a batch have none.
	InputName string
	// ContentType overrides that of [MapOptions.Call].
	ContentType string
	// Output, if set, gets the response, which then stays in the cluster. One that has names of its own comes as if it were not set.
	Output *wire.ObjectRef
	// Err, if set, makes the input fail without a call, in its place among the results.
	Err error
	// Saved means that the caller has this input's outcome from an earlier part of the run, with Err if
	// it was a failure. Map makes no call, and reports the input in its place.
	Saved bool
}

// MapResult is the outcome of one input.
type MapResult struct {
	// Name, Number and Saved are those of the input.
	Name   string
	Number uint32
	Saved  bool
	// Digest is that of the input; see [MapOptions.Digest].
	Digest [sha256.Size]byte
	// Call is nil if the cluster never accepted the input. The inputs of a batch share theirs.
	Call *wire.Invocation
	// Body is the function's response, unless that is in File or in Call.Output, or Err is set.
	Body []byte
	// File is the path of a large response. [MapOptions.Result] may rename it, or else Map removes it.
	File string
	// SHA256 is the digest of Body or File.
	SHA256 [sha256.Size]byte
	Err    error
}

// MapProgress counts the inputs of a run.
type MapProgress struct {
	// Succeeded and Failed count the inputs that have finished, also if their turn has not come yet.
	Succeeded, Failed int
	// Earlier is how many of those had finished before the run was resumed.
	Earlier int
	// Sent and Received count the bytes of large payloads and responses, including those on their way.
	Sent, Received int64
	// Nodes holds the part of each node that made a last attempt, by its ID.
	Nodes map[string]MapShare
	// Outage is the error that Map is waiting out, or nil.
	Outage error
	// WaitsFor is set while no node can run the calls, as in "a node with pool=rented". Map waits for one without a limit.
	WaitsFor string
	// Slow is an input that has been running far longer than the others took, or nil.
	Slow *MapStraggler
	// After an early end, Cancelled counts the calls that Map has cancelled, and Left those that may go on.
	Cancelled, Left int
}

// MapStraggler is an input whose call is slow. Of a batch, it is the first.
type MapStraggler struct {
	Name   string
	Number uint32
	// Running is how long its attempt has been seen to run, and Usual the mean time of the finished calls.
	Running, Usual time.Duration
}

// MapShare is one node's part of a run.
type MapShare struct {
	Calls, Failed int
	Took          time.Duration
}

// MapOptions configures [Client.Map]. Map calls its functions on the caller's goroutine, except for Sync.
type MapOptions struct {
	// Call names the function. Map also uses its ContentType and Attributes.
	Call Call
	// Run names the run, in up to [MaxMapRun] characters that a request ID may have. Use a new name
	// unless Resume is set.
	Run string
	// Resume adopts the run's earlier calls that the cluster still has. It repeats those that were
	// cancelled or ran on another version.
	Resume bool
	// Retry makes a resumed run repeat the adopted calls that fail, and accept any version's success.
	Retry bool
	// Version is the version of all calls. If it is 0, Map asks [Client.MapVersion] once.
	Version uint64
	// Parallel is an upper limit for the calls that are waiting or running, such as to spare another service.
	// Below it, Map follows the cluster's speed. The default is [MaxMapParallel].
	Parallel int
	// Batch, if not 0, gives each call an array of up to that many inputs, whose Body must be JSON. The function
	// returns an array with a result for each. If a call fails, each of its inputs gets an array of its own.
	Batch int
	// Priority is that of the calls; see [wire.CallOptions]. Their group is [MapGroup].
	Priority string
	// Unordered reports results as they arrive.
	Unordered bool
	// StopAfter, if not 0, ends the run with [ErrFirstFailed] if that many first inputs have failed and none
	// has succeeded. Saved inputs do not count. Map makes no more calls, and waits for those that it has made.
	StopAfter int
	// Patience is how long Map waits out an outage. The default is five minutes. Beyond ten, a call whose
	// acceptance was lost in the outage may be made twice.
	Patience time.Duration
	// TempDir is where large responses wait for their turn. The default is that of [os.TempDir].
	TempDir string

	// Result gets each input's outcome once, in the order of the inputs. An error ends the run.
	Result func(MapResult) error
	// Sync, if set, makes durable what Result has received. Map then deletes those outcomes from the cluster, which
	// otherwise keeps them for a day. Sync runs beside the other functions. An error ends the run.
	Sync func() error
	// Failure, if set, gets each failed input at once, before its turn. With final false, it gets
	// the run's first failed attempt of a call that goes on, and each failed call that Map will make again.
	Failure func(_ MapResult, final bool)
	// Label, if set, returns what the run's reports to the cluster call an input. The default is its name, or else its number.
	Label func(name string, number uint32) string
	// Progress, if set, is called ten times a second.
	Progress func(MapProgress)
	// Total, if set, returns the number of inputs, or 0. The run's group and the cluster's metrics then show all the work that waits.
	Total func() int
}

func (o *MapOptions) validate() error {
	var errs []error
	if !wire.ValidRequestID(o.Run) || len(o.Run) > MaxMapRun {
		errs = append(errs, fmt.Errorf("MapOptions.Run: %q must be 1 to %d letters, digits, dots, underscores or hyphens", o.Run, MaxMapRun))
	}
	if o.Parallel < 1 || o.Parallel > MaxMapParallel {
		errs = append(errs, fmt.Errorf("MapOptions.Parallel: %d is not between 1 and %d", o.Parallel, MaxMapParallel))
	}
	if o.Batch < 0 || o.Batch > MaxMapBatch {
		errs = append(errs, fmt.Errorf("MapOptions.Batch: %d is not between 0 and %d", o.Batch, MaxMapBatch))
	}
	if err := (&wire.CallOptions{Priority: o.Priority}).Validate(); err != nil {
		errs = append(errs, fmt.Errorf("MapOptions.Priority: %w", err))
	}
	if o.Result == nil {
		errs = append(errs, errors.New("MapOptions.Result is required"))
	}
	return errors.Join(errs...)
}

// Map calls a function asynchronously for each input, until inputs is closed and all have a result.
// Its memory grows neither with their number nor with their size. A failed input does not stop the
// others, and is no error of Map. It gets a second call at the end, or when it holds the run back, unless its
// failure is final; see [wire.Invocation.Final].
//
// If ctx ends or an error ends the run, Map cancels its calls, also the running
// ones. As every asynchronous call, an input may run twice if its node dies, but it has one result.
// It also runs again if its response has met a full quota. Durable functions are not supported.
func (c *Client) Map(ctx context.Context, inputs <-chan MapInput, opts MapOptions) (MapProgress, error) {
	opts.Call.App = cmp.Or(opts.Call.App, "default")
	opts.Parallel = cmp.Or(opts.Parallel, MaxMapParallel)
	opts.Patience = cmp.Or(opts.Patience, defaultMapPatience)
	if err := opts.validate(); err != nil {
		return MapProgress{}, fmt.Errorf("configure map: %w", err)
	}
	r := newMapRun(c, inputs, opts)
	defer r.uploadsOver.close()
	defer r.downloadsOver.close()
	if err := r.begin(ctx); err != nil {
		return MapProgress{}, err
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	err := r.loop(working)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	stop()
	r.awaitWorkers()
	r.removeFiles()
	r.progress.Left = len(r.pending)
	if err != nil && !errors.Is(err, errOutage) {
		err = errors.Join(err, r.cleanUp(context.WithoutCancel(ctx)))
	}
	if err == nil && r.stopped {
		err = ErrFirstFailed
	}
	if !errors.Is(err, errOutage) {
		r.reportEnd(ctx, err == nil)
	}
	return r.progress, err
}

// MapVersion returns the version that all calls of a run get. Of a weighted alias, that is the one with more traffic.
func (c *Client) MapVersion(ctx context.Context, opts MapOptions) (*wire.ResolvedVersion, error) {
	query := url.Values{}
	setString(query, "qualifier", opts.Call.Qualifier)
	if opts.Version != 0 {
		query.Set("qualifier", fmt.Sprint(opts.Version))
	}
	return get[wire.ResolvedVersion](ctx, c, withQuery(appPath(cmp.Or(opts.Call.App, "default"), "functions", opts.Call.Function)+"/resolution", query))
}

// Digest identifies all that the function gets for an input. A saved result is valid only for the same digest.
func (o *MapOptions) Digest(in MapInput) [sha256.Size]byte {
	settings := fmt.Appendf(nil, "%q %q %q ", in.InputName, cmp.Or(in.ContentType, o.Call.ContentType), o.Call.Attributes)
	switch {
	case in.Object != nil:
		return sha256.Sum256(fmt.Appendf(settings, "%q", *in.Object))
	case in.Open == nil:
		in.SHA256 = sha256.Sum256(in.Body)
	}
	return sha256.Sum256(append(settings, in.SHA256[:]...))
}

// callID derives a call's ID from the run and the inputs, so that a resumed run finds the call, and never gets the
// result of another input. With the number before the hash, consecutive calls are neighbours in the cluster's indexes.
func (o *MapOptions) callID(items []*mapItem, output *wire.ObjectRef) string {
	text := fmt.Appendf(nil, "%q %q %t", o.Call.Function, o.Call.Qualifier, o.Batch > 0)
	if output != nil {
		text = fmt.Appendf(text, " %q", *output)
	}
	for _, item := range items {
		text = append(fmt.Appendf(text, " %d %q", item.Number, item.Name), item.Digest[:]...)
	}
	return fmt.Sprintf("%s-%06d-%.10x", o.Run, items[0].Number, sha256.Sum256(text))
}
