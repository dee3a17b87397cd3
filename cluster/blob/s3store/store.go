// Package s3store is a client for one prefix of a bucket in an S3-compatible store. Every
// request is retried until it has stalled for the timeout, and errors carry their remedy. The store
// is not trusted to keep its responses short.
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
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// attempts is how often the library sends a request, which lets it correct the region. See also watchdog.retry.
	attempts = 2
	// A listing gets pages of so many keys, and may take so many timeouts in all. A folder may be huge.
	lookupKeys, lookupTimeouts = 100, 4
	folderKeys, folderTimeouts = 1000, 240
	// uploadID is the metadata that tells which upload has created an object.
	uploadID = "Covey-Upload"
	// roleTimeout limits a request for a role's credentials. Outside AWS it gets no answer.
	roleTimeout = 3 * time.Second
	// An upload of unknown size starts with parts of partSize, and doubles that every
	// partsPerSize parts. S3's 10,000 parts then hold its largest object.
	partSize, partsPerSize = 16 << 20, 1250
)

// Store reads and writes the objects below a location. Names are relative to it, and the
// empty name is the location itself. It is safe for concurrent use.
type Store struct {
	at        Location
	core      *minio.Core
	transport *http.Transport
	// failFast means that a closed port is a mistake in the URL, rather than a restart.
	failFast bool
}

// New returns a client, without contacting the server. Close it after use.
func New(at Location) (*Store, error) {
	secure := at.server().Scheme == "https"
	inner, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", at, err)
	}
	inner.ResponseHeaderTimeout = 0 // watch covers the time
	inner.MaxResponseHeaderBytes = maxHeader
	sources := []credentials.Provider{&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}}
	if !strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		sources = append(sources, &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}})
	}
	creds := credentials.NewChainCredentials(sources)
	core, err := minio.NewCore(at.server().Host, &minio.Options{
		Creds: creds, Secure: secure, Transport: transport{inner, at.server().Path, creds}, MaxRetries: attempts, BucketLookup: at.addressing,
		Region: cmp.Or(at.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", at, err)
	}
	return &Store{at: at, core: core, transport: inner}, nil
}

// Close closes idle connections.
func (s *Store) Close() { s.transport.CloseIdleConnections() }

// Put stores size bytes, at most 5 GiB. The server checks them against their SHA-256.
func (s *Store) Put(ctx context.Context, name string, r io.ReaderAt, size int64, sum [sha256.Size]byte) error {
	w := s.watch(ctx, "write", name)
	defer w.end()
	return w.retry(func() error {
		// The option turns off the signing of chunks, which would replace the sum.
		_, err := s.core.PutObject(w.ctx, s.at.Bucket, w.key, w.body(r, size), size, "", hex.EncodeToString(sum[:]), minio.PutObjectOptions{DisableContentSha256: true})
		return err
	})
}

// Get opens an object and returns its size. If there is none, the error wraps fs.ErrNotExist.
// The reader continues where a broken connection has ended.
func (s *Store) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	d := &download{watchdog: s.watch(ctx, "read", name), core: s.core}
	if err := d.retry(d.open); err != nil {
		d.end()
		return nil, 0, err
	}
	d.timer.Stop()
	return d, d.info.Size, nil
}

// List calls visit for the objects whose names start with prefix, in order, until it returns false.
func (s *Store) List(ctx context.Context, prefix string, visit func(name string, size int64) bool) error {
	w := s.watch(ctx, "list", prefix)
	defer w.end()
	options := minio.ListObjectsOptions{Prefix: w.key, Recursive: true, MaxKeys: lookupKeys, FetchOwner: new(false)}
	timeouts := time.Duration(lookupTimeouts)
	if strings.HasSuffix(prefix, "/") {
		options.MaxKeys = folderKeys
		timeouts = folderTimeouts
	}
	began := time.Now()
	return w.retry(func() error {
		for o := range s.core.ListObjectsIter(w.ctx, s.at.Bucket, options) {
			switch {
			case o.Err != nil:
				return o.Err
			case o.Key <= options.StartAfter:
				return errors.New("the listing repeats itself or is out of order")
			case time.Since(began)/timeouts > s.at.timeout:
				return fmt.Errorf("the listing has not ended after %v", timeouts*s.at.timeout)
			}
			w.progress()
			options.StartAfter = o.Key
			w.failing = time.Time{}
			if rest, ok := strings.CutPrefix(o.Key, w.key); ok && !visit(prefix+rest, o.Size) {
				return nil
			}
		}
		return w.ctx.Err() // a canceled listing just ends
	})
}

// Delete deletes an object, if it exists.
func (s *Store) Delete(ctx context.Context, name string) error {
	w := s.watch(ctx, "delete", name)
	defer w.end()
	return w.retry(func() error { return s.core.RemoveObject(w.ctx, s.at.Bucket, w.key, minio.RemoveObjectOptions{}) })
}

// Test writes, lists, reads and deletes a small object.
func (s *Store) Test(ctx context.Context) (err error) {
	s = &Store{at: s.at, core: s.core, transport: s.transport, failFast: true}
	name := "test-" + rand.Text()
	if err := s.Put(ctx, name, strings.NewReader(name), int64(len(name)), sha256.Sum256([]byte(name))); err != nil {
		return err
	}
	defer func() {
		if deleteErr := s.Delete(ctx, name); err == nil {
			err = deleteErr
		}
	}()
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
	id := ""
	mark := rand.Text()
	request := func(ctx context.Context, do func(w *watchdog) error) error {
		w := s.watch(ctx, "write", name)
		defer w.end()
		return w.retry(func() error { return do(w) })
	}
	if err := request(ctx, func(w *watchdog) (err error) {
		id, err = s.core.NewMultipartUpload(w.ctx, s.at.Bucket, w.key, minio.PutObjectOptions{UserMetadata: map[string]string{uploadID: mark}})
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
			if err == nil {
				parts = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
				size = size + n
			}
			return err
		}); err != nil {
			return 0, err
		}
	}
	return size, request(ctx, func(w *watchdog) error {
		w.timer.Reset(s.at.timeout + time.Duration(len(parts))*time.Second) // joining the parts can take minutes
		_, err := s.core.CompleteMultipartUpload(w.ctx, s.at.Bucket, w.key, id, parts, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code == "NoSuchUpload" { // the response to an earlier attempt may have been lost
			if info, failed := s.core.StatObject(w.ctx, s.at.Bucket, w.key, minio.StatObjectOptions{}); info.UserMetadata[uploadID] == mark || w.isPassing(failed) {
				return failed
			}
		}
		return err
	})
}
