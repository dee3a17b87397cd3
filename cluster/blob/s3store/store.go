// Package s3store is a client for one prefix of a bucket in an S3-compatible store. Every
// request fails once it stalls, and errors carry their remedy.
//
// Credentials come from AWS's usual sources, in this order: the environment, the shared
// credentials and config files, and the role of the pod, task or instance.
package s3store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// attempts limits how often a request is sent, so that callers soon learn of an outage.
	attempts = 3
	// roleTimeout limits a request for a role's credentials. Outside AWS it gets no answer.
	roleTimeout = 3 * time.Second
	// An upload of unknown size starts with parts of partSize, and doubles that every
	// partsPerSize parts. S3's 10,000 parts then hold its largest object.
	partSize, partsPerSize = 16 << 20, 1250
)

// ErrStalled means that a request made no progress for the location's timeout.
var ErrStalled = errors.New("the request stalled")

// Store reads and writes the objects below a location. Names are relative to it, and the
// empty name is the location itself. It is safe for concurrent use.
type Store struct {
	at        Location
	core      *minio.Core
	transport *http.Transport
}

// New returns a client, without contacting the server. Close it after use.
func New(at Location) (*Store, error) {
	secure := at.server().Scheme == "https"
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", at, err)
	}
	transport.ResponseHeaderTimeout = 0 // watch covers it
	sources := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	if !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		sources = append(sources, &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}})
	}
	core, err := minio.NewCore(at.server().Host, &minio.Options{
		Creds: credentials.NewChainCredentials(sources), Secure: secure, Transport: transport, MaxRetries: attempts,
		Region: cmp.Or(at.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", at, err)
	}
	return &Store{at: at, core: core, transport: transport}, nil
}

// Close closes idle connections.
func (s *Store) Close() { s.transport.CloseIdleConnections() }

// Put stores size bytes, at most 5 GiB. The server checks them against their SHA-256.
func (s *Store) Put(ctx context.Context, name string, r io.ReaderAt, size int64, sum [sha256.Size]byte) error {
	w := s.watch(ctx, "write", name)
	defer w.end()
	// The option turns off the signing of chunks, which would replace the sum.
	_, err := s.core.PutObject(w.ctx, s.at.Bucket, w.key, w.body(r, size), size, "", hex.EncodeToString(sum[:]), minio.PutObjectOptions{DisableContentSha256: true})
	return w.explain(err)
}

// Get opens an object and returns its size. If there is none, the error wraps fs.ErrNotExist.
func (s *Store) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	w := s.watch(ctx, "read", name)
	body, info, _, err := s.core.GetObject(w.ctx, s.at.Bucket, w.key, minio.GetObjectOptions{})
	if err != nil {
		defer w.end()
		return nil, 0, w.explain(err)
	}
	w.timer.Stop()
	return &download{w, body}, info.Size, nil
}

// List calls visit for the objects whose names start with prefix, in order, until it returns false.
func (s *Store) List(ctx context.Context, prefix string, visit func(name string, size int64) bool) error {
	w := s.watch(ctx, "list", prefix)
	defer w.end()
	for o := range s.core.ListObjectsIter(w.ctx, s.at.Bucket, minio.ListObjectsOptions{Prefix: w.key, Recursive: true}) {
		if o.Err != nil {
			return w.explain(o.Err)
		}
		w.progress()
		if rest, ok := strings.CutPrefix(o.Key, w.key); ok && !visit(prefix+rest, o.Size) {
			return nil
		}
	}
	return w.explain(w.ctx.Err()) // a canceled listing just ends
}

// Delete deletes an object, if it exists.
func (s *Store) Delete(ctx context.Context, name string) error {
	w := s.watch(ctx, "delete", name)
	defer w.end()
	return w.explain(s.core.RemoveObject(w.ctx, s.at.Bucket, w.key, minio.RemoveObjectOptions{}))
}

// Test writes, lists, reads and deletes a small object.
func (s *Store) Test(ctx context.Context) (err error) {
	name := "test-" + rand.Text()
	if err := s.Put(ctx, name, strings.NewReader(name), int64(len(name)), sha256.Sum256([]byte(name))); err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, s.Delete(ctx, name)) }()
	listed := false
	if err := s.List(ctx, name, func(string, int64) bool { listed = true; return false }); err != nil {
		return err
	}
	body, _, err := s.Get(ctx, name)
	if err != nil {
		return err
	}
	defer body.Close()
	got, err := io.ReadAll(io.LimitReader(body, int64(len(name))+1))
	if err == nil && (!listed || string(got) != name) {
		return errdefs.WithRemedy(fmt.Errorf("%s does not list or return an object that it has just stored", s.at),
			"use a store with read-after-write consistency")
	}
	return err
}

// Upload stores all of r and returns its size. The object appears only if r ends with io.EOF.
// It holds one part in memory: 16 MiB, or about a thousandth of a huge object.
func (s *Store) Upload(ctx context.Context, name string, r io.Reader) (size int64, err error) {
	var id string
	request := func(ctx context.Context, do func(w *watchdog) error) error {
		w := s.watch(ctx, "write", name)
		defer w.end()
		return w.explain(do(w))
	}
	if err := request(ctx, func(w *watchdog) (err error) {
		id, err = s.core.NewMultipartUpload(w.ctx, s.at.Bucket, w.key, minio.PutObjectOptions{})
		return err
	}); err != nil {
		return 0, err
	}
	defer func() {
		if err != nil { // if this fails too, the parts stay until a lifecycle rule deletes them
			_ = request(context.WithoutCancel(ctx), func(w *watchdog) error { return s.core.AbortMultipartUpload(w.ctx, s.at.Bucket, w.key, id) })
		}
	}()
	var parts []minio.CompletePart
	var buf bytes.Buffer
	for {
		buf.Reset()
		n, err := buf.ReadFrom(io.LimitReader(r, partSize<<(len(parts)/partsPerSize)))
		if err != nil {
			return 0, err
		} else if n == 0 && len(parts) > 0 {
			break
		}
		if err := request(ctx, func(w *watchdog) error {
			sum := sha256.Sum256(buf.Bytes())
			part, err := s.core.PutObjectPart(w.ctx, s.at.Bucket, w.key, id, len(parts)+1, w.body(bytes.NewReader(buf.Bytes()), n), n,
				minio.PutObjectPartOptions{Sha256Hex: hex.EncodeToString(sum[:]), DisableContentSha256: true})
			parts, size = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag}), size+n
			return err
		}); err != nil {
			return 0, err
		}
	}
	return size, request(ctx, func(w *watchdog) error {
		w.timer.Reset(s.at.timeout + time.Duration(len(parts))*time.Second) // joining the parts can take minutes
		_, err := s.core.CompleteMultipartUpload(w.ctx, s.at.Bucket, w.key, id, parts, minio.PutObjectOptions{})
		return err
	})
}

// watchdog cancels one request when it makes no progress.
type watchdog struct {
	ctx       context.Context
	cancel    context.CancelCauseFunc
	timer     *time.Timer
	at        Location
	verb, key string
}

func (s *Store) watch(ctx context.Context, verb, name string) *watchdog {
	w := &watchdog{at: s.at, verb: verb, key: s.at.Path}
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
	case w.ctx.Err() != nil:
		return w.ctx.Err()
	case code == "NoSuchKey":
		err, fix = fs.ErrNotExist, "check the URL"
	case code == "NoSuchBucket":
		fix = "create the bucket, or correct its name"
	case code == "InvalidAccessKeyId", code == "SignatureDoesNotMatch", code == "ExpiredToken", code == "InvalidToken":
		fix = "correct AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the profile in ~/.aws/credentials"
	case code == "RequestTimeTooSkewed":
		fix = "synchronize this machine's clock"
	case code == "AuthorizationHeaderMalformed", code == "InvalidRegion", response.StatusCode == http.StatusMovedPermanently:
		fix = "add ?region=" + cmp.Or(response.Region, "NAME") + " to the URL"
	case response.StatusCode == http.StatusForbidden:
		fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key that has s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket"
	case untrusted:
		fix = "set SSL_CERT_FILE to the certificate of the store's CA"
	case errors.Is(err, http.ErrSchemeMismatch):
		fix = "the server has no TLS, so start the endpoint with http://"
	}
	return errdefs.WithRemedy(fmt.Errorf("%s %s%s/%s: %w", w.verb, Scheme, w.at.Bucket, w.key, err), fix)
}

type upload struct {
	*watchdog
	from io.ReaderAt
}

func (u upload) ReadAt(p []byte, offset int64) (int, error) {
	u.progress()
	return u.from.ReadAt(p, offset)
}

// download is a response body. Its watchdog runs only during Read, so the caller may be slow.
type download struct {
	*watchdog
	from io.ReadCloser
}

func (d *download) Read(p []byte) (int, error) {
	d.progress()
	defer d.timer.Stop()
	n, err := d.from.Read(p)
	if errors.Is(err, io.EOF) {
		return n, io.EOF
	}
	return n, d.explain(err)
}

func (d *download) Close() error {
	defer d.end()
	return d.from.Close()
}
