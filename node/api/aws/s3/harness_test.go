package s3_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv2"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// buckets is a directory in memory.
type buckets struct {
	deleted map[string]uint64 // how often
	mu      sync.Mutex
	names   []string // APP/NAME
	cors    sync.Map
}

func (b *buckets) CORS(app, name string) string {
	document, _ := b.cors.LoadOrStore(app+"/"+name, "")
	return document.(string)
}

func (b *buckets) SetCORS(_ context.Context, app, name, document string) error {
	b.cors.Store(app+"/"+name, document)
	return nil
}

func (b *buckets) Find(_ context.Context, app, name string) (*bucket.Bucket, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.names, app+"/"+name) {
		return nil, nil
	}
	return &bucket.Bucket{App: app, Name: name, Incarnation: b.deleted[app+"/"+name]}, nil
}

func (*buckets) IsStateBucket(_, _ string) bool { return false }

func (b *buckets) List(app string) []s3.BucketInfo {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []s3.BucketInfo
	for _, full := range b.names {
		if name, ok := strings.CutPrefix(full, app+"/"); ok {
			found = append(found, s3.BucketInfo{Name: name, Created: time.Now()})
		}
	}
	return found
}

func (b *buckets) Create(_ context.Context, app, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.Contains(b.names, app+"/"+name) {
		return s3.ErrBucketExists
	}
	b.names = append(b.names, app+"/"+name)
	return nil
}

func (b *buckets) Delete(_ context.Context, gone bucket.Bucket) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.names = slices.DeleteFunc(b.names, func(s string) bool { return s == gone.App+"/"+gone.Name })
	if b.deleted == nil {
		b.deleted = map[string]uint64{}
	}
	b.deleted[gone.App+"/"+gone.Name]++
	return nil
}

// keys are the access keys of a test: the id is the secret too.
type keys map[state.TokenID]*state.Token

func (k keys) Token(id state.TokenID) *state.Token { return k[id] }

func (k keys) TokenByHash(hash [32]byte) *state.Token {
	for _, t := range k {
		if t.Hash == hash {
			return t
		}
	}
	return nil
}

// The access keys: admin, read-only, invoke-only, and scoped to another app.
const (
	adminKey  = "CVKAADMIN"
	readerKey = "CVKAREADER"
	callerKey = "CVKACALLER"
	shopKey   = "CVKASHOP"
)

type server struct {
	t      testing.TB
	url    string
	host   string
	items  *buckettest.Items
	blobs  *buckettest.Blobs
	budget atomic.Pointer[budget.Budget]
}

func newServer(t testing.TB) *server { return newServerOf(t, &buckets{}) }

func newServerOf(t testing.TB, directory s3.Buckets) *server {
	key := func(id state.TokenID, app state.AppName, scope clusterpb.Scope) *state.Token {
		return &state.Token{ID: id, App: app, Kind: clusterpb.TokenKind_TOKEN_KIND_ACCESS_KEY, Scopes: []clusterpb.Scope{scope}}
	}
	known := keys{
		adminKey:  key(adminKey, "", clusterpb.Scope_SCOPE_ADMIN),
		readerKey: key(readerKey, "", clusterpb.Scope_SCOPE_READ),
		callerKey: key(callerKey, "shop", clusterpb.Scope_SCOPE_INVOKE),
		shopKey:   key(shopKey, "shop", clusterpb.Scope_SCOPE_DEPLOY),
		"bearer": {
			ID: "bearer", Kind: clusterpb.TokenKind_TOKEN_KIND_API, Hash: auth.HashOf("bearer"),
			Scopes: []clusterpb.Scope{clusterpb.Scope_SCOPE_DEPLOY},
		},
	}
	requests := &auth.Verifier{
		Credentials: func() auth.Credentials { return known }, Clock: clock.System{},
		MatchesV2: func(_ context.Context, k *state.Token, claim sigv2.Claim) (bool, error) {
			return claim.Matches(string(k.ID)), nil
		},
		DayKey: func(_ context.Context, k *state.Token, day string) (sigv4.Key, error) {
			return sigv4.DayKey(string(k.ID), day), nil
		},
	}
	s := &server{t: t, items: buckettest.NewItems(), blobs: buckettest.NewBlobs()}
	h, err := s3.New(s3.Config{
		Objects: bucket.New(s.items, s.blobs, clock.System{}), Buckets: directory, Verifier: requests,
		IdleTimeout: time.Minute, Logger: zerolog.New(zerolog.NewTestWriter(t)),
	})
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, hold := s.budget.Load().Hold(r.Context(), budget.Share{Kind: budget.Client})
		defer hold.Release()
		h.ServeHTTP(w, r.WithContext(ctx))
	}))
	t.Cleanup(srv.Close)
	s.url, s.host = srv.URL, strings.TrimPrefix(srv.URL, "http://")
	return s
}

// minio returns a MinIO client for an access key.
func (s *server) minio(key string) *minio.Client {
	s.t.Helper()
	c, err := minio.New(s.host, &minio.Options{Creds: credentials.NewStaticV4(key, key, "")})
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}
