package s3store

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/s3test"
)

func put(t *testing.T, s *Store, name, content string) {
	if err := s.Put(t.Context(), name, strings.NewReader(content), int64(len(content)), sha256.Sum256([]byte(content))); err != nil {
		t.Error(err)
	}
}

func TestEveryRequestSuitsAStrictStore(t *testing.T) {
	bucket := new(s3test.Memory)
	s := open(t, "1h", s3test.Strict(bucket).ServeHTTP)
	if err := s.Test(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(t.Context(), "missing"); err != nil {
		t.Error(err)
	}
	s.partSize.Store(2)
	for _, size := range []int{0, 1, 4, 3001} {
		content := bytes.Repeat([]byte("abc"), size)[:size]
		if _, err := s.Upload(t.Context(), "x", bytes.NewReader(content)); err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		body, _, err := s.Get(t.Context(), "x")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, content) {
			t.Errorf("got %d of %d bytes: %v", len(got), size, err)
		}
		_ = body.Close()
	}
	if _, err := s.Upload(t.Context(), "x", bytes.NewReader(make([]byte, 2*maxParts+1))); !strings.Contains(fmt.Sprint(err), "exceeds 10000 parts") {
		t.Errorf("too many parts: %v", err)
	}
	put(t, s, "x2", "a longer name")
	err := s.Delete(t.Context(), "x")
	if visible, stored := bucket.Count(); err != nil || s.Retained() != nil || visible != 1 || stored != 1 {
		t.Errorf("%d objects in %d versions are left: %v, %v", visible, stored, err, s.Retained())
	}
}

func TestPartsHoldTheExpectedSize(t *testing.T) {
	t.Parallel()
	for _, size := range []uint64{0, 30 << 30, 200 << 30, 4 << 40, 1 << 63} {
		s := new(Store)
		s.Expect(size)
		if part := uint64(s.partSize.Load()); part*maxParts < min(2*size, 4<<40) || part > max(size/1000, minPartSize) || part > maxPartSize {
			t.Errorf("%d bytes get parts of %d", size, part)
		}
	}
}

func TestAVersionThatStaysIsHiddenAndReported(t *testing.T) {
	for _, c := range []struct {
		options, want string
		locked        bool
	}{{"", "frees no space", true}, {"&versions=keep", "<nil>", false}} {
		bucket := new(s3test.Memory)
		bucket.Locked.Store(c.locked)
		s := open(t, "1h"+c.options, s3test.Strict(bucket).ServeHTTP)
		err := s.Test(t.Context())
		if visible, stored := bucket.Count(); err != nil || visible != 0 || stored != 2 || !strings.Contains(fmt.Sprint(s.Retained()), c.want) {
			t.Errorf("%+v: %d objects in %d versions: %v, %v", c, visible, stored, err, s.Retained())
		}
		bucket.Locked.Store(false)
		if err := s.Test(t.Context()); err != nil || s.Retained() != nil {
			t.Errorf("%+v: without the lock: %v, %v", c, err, s.Retained())
		}
	}
}

func TestDeletingVersionsSparesALaterWrite(t *testing.T) {
	bucket := new(s3test.Memory)
	var s *Store
	s = open(t, "1h", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("versions") {
			put(t, s, "x", "later")
		}
		bucket.ServeHTTP(w, r)
	})
	put(t, s, "x", "earlier")
	err := s.Delete(t.Context(), "x")
	if visible, stored := bucket.Count(); err != nil || visible != 1 || stored != 1 {
		t.Errorf("%d objects in %d versions are left: %v", visible, stored, err)
	}
}
