package s3store

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/printable"
)

const (
	// These bound the delay before a refused request is sent again.
	minRetry, maxRetry = 100 * time.Millisecond, 2 * time.Second
	// minProgress is how many bytes a download must receive within the timeout.
	minProgress = 16 << 10
	// maxMessage limits the store's part of an error.
	maxMessage = 500
)

// ErrStalled means that a request made no progress for the location's timeout, because the store
// hung or kept refusing it.
var ErrStalled = errors.New("the request stalled")

// watchdog repeats one request, and cancels it when it makes no progress.
type watchdog struct {
	ctx       context.Context
	cancel    context.CancelCauseFunc
	timer     *time.Timer
	at        Location
	verb, key string
	failFast  bool
	// refusal is the last error that was retried, and failing when that series began.
	refusal error
	failing time.Time
}

func (s *Store) watch(ctx context.Context, verb, name string) *watchdog {
	w := &watchdog{at: s.at, verb: verb, key: s.at.Path, failFast: s.failFast}
	if name != "" {
		w.key = s.at.Join(name).Path
	}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(s.at.timeout, func() { w.cancel(ErrStalled) })
	return w
}

func (w *watchdog) progress() { w.timer.Reset(w.at.timeout) }

func (w *watchdog) end() {
	w.timer.Stop()
	w.cancel(nil)
}

// retry calls do until it succeeds, fails for good, or has failed for the timeout. The timer alone
// would not end an upload, whose every attempt makes progress.
func (w *watchdog) retry(do func() error) error {
	for delay := backoff.New(minRetry, maxRetry); ; {
		err := do()
		if w.ctx.Err() != nil || !w.isPassing(err) {
			return w.explain(err)
		}
		w.refusal = err
		w.failing = cmp.Or(w.failing, time.Now())
		if time.Since(w.failing) > w.at.timeout {
			w.cancel(ErrStalled)
		}
		if !delay.Wait(w.ctx) {
			return w.explain(err)
		}
	}
}

// isPassing reports whether an error may go away by itself. It accepts nil.
func (w *watchdog) isPassing(err error) bool {
	if r, answered := errors.AsType[minio.ErrorResponse](err); answered {
		lasting := []int{http.StatusNotImplemented, http.StatusHTTPVersionNotSupported, http.StatusInsufficientStorage}
		serverFault := r.StatusCode >= 499 && !slices.Contains(lasting, r.StatusCode)
		busy := r.StatusCode == http.StatusRequestTimeout || r.StatusCode == http.StatusTooManyRequests
		throttled := strings.HasPrefix(r.Code, "SlowDown") || strings.Contains(r.Code, "Throttl")
		overloaded := busy || throttled
		return serverFault || overloaded || slices.Contains([]string{"InternalError", "ServiceUnavailable", "RequestTimeout", "RequestLimitExceeded", "OperationAborted"}, r.Code)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	name, ok := errors.AsType[*net.DNSError](err)
	unknownHost := ok && name.IsNotFound
	wrongTLS := untrusted || errors.Is(err, http.ErrSchemeMismatch)
	wrongPort := w.failFast && errors.Is(err, syscall.ECONNREFUSED)
	if unknownHost || wrongTLS || wrongPort {
		return false
	}
	_, network := errors.AsType[net.Error](err)
	return network || errors.Is(err, io.ErrUnexpectedEOF)
}

// body returns a request body that reports progress and can be sent again.
func (w *watchdog) body(r io.ReaderAt, size int64) io.ReadSeeker {
	return io.NewSectionReader(upload{w, r}, 0, size)
}

// explain adds the request and the fix to an error. It accepts nil.
func (w *watchdog) explain(err error) error {
	if err == nil {
		return nil
	}
	fix := "check that " + w.at.server().String() + " is up, and is the store's S3 endpoint"
	response, _ := errors.AsType[minio.ErrorResponse](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch code := response.Code; {
	case errors.Is(context.Cause(w.ctx), ErrStalled):
		err = fmt.Errorf("%w for %v", ErrStalled, w.at.timeout)
		if w.refusal != nil {
			err = fmt.Errorf("%w: %w", err, w.refusal)
		}
		if _, answered := errors.AsType[minio.ErrorResponse](w.refusal); answered {
			fix = "check the store's health and its rate limits, or raise ?timeout= in the URL"
		}
	case w.refusal != nil && errors.Is(w.ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("%w: %w", w.ctx.Err(), w.refusal)
	case w.ctx.Err() != nil:
		return w.ctx.Err()
	case code == "NoSuchKey", code == "NoSuchVersion":
		err = fs.ErrNotExist
		fix = "check the URL"
	case code == "NoSuchBucket":
		fix = "create the bucket, or correct its name"
	case code == "InvalidAccessKeyId", code == "SignatureDoesNotMatch", code == "ExpiredToken", code == "InvalidToken":
		fix = "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the profile in ~/.aws/credentials"
	case code == "RequestTimeTooSkewed":
		fix = "synchronize this machine's clock"
	case code == "AuthorizationHeaderMalformed", code == "InvalidRegion", response.StatusCode == http.StatusMovedPermanently:
		fix = "add ?region=" + printable.Text(cmp.Or(response.Region, "NAME"), 64) + " to the URL"
	case slices.Contains([]string{"PathStyleDomainForbidden", "SecondLevelDomainForbidden", "VirtualHostDomainRequired", "InvalidPathAccess"}, code):
		fix = "add ?addressing=virtual to the URL"
	case response.StatusCode == http.StatusForbidden:
		fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key that has s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket"
	case untrusted:
		fix = "set SSL_CERT_FILE to the certificate of the store's CA"
	case errors.Is(err, http.ErrSchemeMismatch):
		fix = "the server has no TLS, so start the endpoint with http://"
	}
	return errdefs.WithRemedy(fmt.Errorf("%s %s%s/%s: %w", w.verb, Scheme, w.at.Bucket, w.key, printable.Error(err, maxMessage)), fix)
}

type upload struct {
	*watchdog
	from io.ReaderAt
}

func (u upload) ReadAt(p []byte, offset int64) (int, error) {
	u.progress()
	return u.from.ReadAt(p, offset)
}

// download is an object's body. Its timer runs only during Read, so the caller may be slow.
type download struct {
	*watchdog
	core   *minio.Core
	info   minio.ObjectInfo // from the first response
	from   io.ReadCloser    // nil after an error
	offset int64
	// Since the last progress, it has received so many bytes and waited so long.
	received int
	waited   time.Duration
}

// open requests the rest of the object.
func (d *download) open() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := d.core.GetObject(d.ctx, d.at.Bucket, d.key, options)
	if err != nil {
		return err
	} else if d.offset == 0 {
		d.info = info
	} else if info.ETag != d.info.ETag || !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.offset)) {
		return errors.Join(errors.New("the connection broke, and the store does not return the rest of the same object"), body.Close())
	}
	d.from = body
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	began := time.Now()
	ended := false
	d.timer.Reset(d.at.timeout - d.waited)
	defer d.timer.Stop()
	err = d.retry(func() (err error) {
		if d.from == nil {
			if err := d.open(); err != nil {
				return err
			}
		}
		n, err = d.from.Read(p)
		ended = errors.Is(err, io.EOF)
		if ended || n > 0 { // the next read returns the error again
			return nil
		} else if err != nil {
			_ = d.from.Close()
			d.from = nil
		}
		return err
	})
	d.offset = d.offset + int64(n)
	d.received = d.received + n
	d.waited = d.waited + time.Since(began)
	if d.received >= minProgress {
		d.received = 0
		d.waited = 0
		d.failing = time.Time{}
		d.refusal = nil
	}
	if ended {
		return n, io.EOF
	}
	return n, err
}

// Close may interrupt a Read. Canceling the request releases its connection.
func (d *download) Close() error {
	d.end()
	return nil
}
