// Package s3store is a client for one prefix of a bucket in an S3-compatible store. Every
// request is retried until it has stalled for the timeout, and errors carry their remedy. The store
// is not trusted to keep its responses short.
//
// Credentials come from AWS's usual sources, in this order: the environment, the shared
// credentials and config files, and the role of the pod, task or instance.
package s3store

import (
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
	"sync/atomic"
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
	// roleTimeout limits a request for a role's credentials. Outside AWS it gets no answer.
	roleTimeout = 3 * time.Second
)

// Store reads and writes the objects below a location. Names are relative to it, and the
// empty name is the location itself. It is safe for concurrent use.
type Store struct {
	at        Location
	core      *minio.Core
	transport *http.Transport
	// failFast means that a closed port is a mistake in the URL, rather than a restart.
	failFast bool
	partSize atomic.Int64
	// versioned and retained are what Get and Delete have learned about the bucket.
	versioned atomic.Bool
	retained  atomic.Pointer[error]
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
	s := &Store{at: at, core: core, transport: inner}
	s.Expect(0)
	return s, nil
}

// Close closes idle connections.
func (s *Store) Close() { s.transport.CloseIdleConnections() }

// Put stores size bytes, at most 5 GiB. The server checks them against their SHA-256.
func (s *Store) Put(ctx context.Context, name string, r io.ReaderAt, size int64, sum [sha256.Size]byte) error {
	checksum, err := contentMD5(io.NewSectionReader(r, 0, size))
	if err != nil {
		return fmt.Errorf("read the content of %s: %w", s.at.Join(name), err)
	}
	w := s.watch(ctx, "write", name)
	defer w.end()
	return w.retry(func() error {
		// The option turns off the signing of chunks, which would replace the sum.
		_, err := s.core.PutObject(w.ctx, s.at.Bucket, w.key, w.body(r, size), size, checksum, hex.EncodeToString(sum[:]), minio.PutObjectOptions{DisableContentSha256: true})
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
	if version := d.info.VersionID; version != "" && version != "null" {
		s.versioned.Store(true)
	}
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

// Test writes, lists, reads and deletes a small object. Afterwards [Store.Retained] is current.
func (s *Store) Test(ctx context.Context) error {
	impatient := &Store{at: s.at, core: s.core, transport: s.transport, failFast: true}
	if err := impatient.test(ctx); err != nil {
		return err
	}
	s.retained.Store(impatient.retained.Load())
	return nil
}

func (s *Store) test(ctx context.Context) (err error) {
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
