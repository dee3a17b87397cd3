package static

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/test/testenv"
)

func TestTheCacheStaysWithinItsBudget(t *testing.T) {
	t.Parallel()
	const size = 1000
	c := &cache{limit: 2 * (entryBytes + 1 + size)}
	var filled string
	get := func(key string) ([]byte, func()) {
		return c.get(t.Context(), key, size, func(w io.Writer) error {
			filled += key
			_, err := w.Write(bytes.Repeat([]byte(key), size))
			return err
		})
	}
	for key := range strings.SplitSeq("a b a c a b", " ") {
		value, release := get(key)
		if len(value) != size || value[0] != key[0] || c.bytes > c.limit {
			t.Fatalf("%s: got %.10q, and the cache has %d bytes", key, value, c.bytes)
		}
		release()
	}
	if filled != "abcb" {
		t.Errorf("it has made %s, so it does not evict the longest unused value", filled)
	}
	_, releaseA := get("a")
	_, releaseB := get("b")
	defer releaseB()
	if value, _ := get("c"); value != nil {
		t.Error("it has evicted a value that is being sent")
	}
	releaseA()
	if value, _ := get("c"); value == nil {
		t.Error("it has not evicted a released value")
	}
}

func TestConcurrentRequestsShareAFillAndAFailureIsNotKept(t *testing.T) {
	testenv.FakeTime(t, func(t *testing.T) {
		c, fills := &cache{limit: 1 << 20}, 0
		for _, outcome := range []error{errors.New("unreadable"), nil} {
			finish := make(chan struct{})
			var all sync.WaitGroup
			for range 5 {
				all.Go(func() {
					value, release := c.get(t.Context(), "key", 10, func(w io.Writer) error {
						fills++
						_, _ = io.WriteString(w, "value")
						<-finish
						return outcome
					})
					defer release()
					if (value == nil) != (outcome != nil) {
						t.Errorf("got %q after %v", value, outcome)
					}
				})
			}
			synctest.Wait()
			close(finish)
			all.Wait()
		}
		if fills != 2 || c.bytes != c.idleBytes {
			t.Errorf("%d fills, and %d bytes in use", fills, c.bytes-c.idleBytes)
		}
	})
}

// visit returns what a browser gets for a script.
func visit(t *testing.T, s *Server, f *file) (text, etag string) {
	t.Helper()
	defer f.Close()
	r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
	r.Header.Set("Accept-Encoding", "gzip")
	f.describe(w.Header(), nil)
	s.send(w, r, f, "app.js")
	unpacker, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(unpacker)
	if err != nil {
		t.Fatal(err)
	}
	return string(all), w.Header().Get("ETag")
}

func TestAPackagedFileHasItsOwnContentAndTheETagOfThat(t *testing.T) {
	t.Parallel()
	cases := []struct{ code, part, folder, name, content string }{
		{"code", "part", "public", "a.js", "0"},
		{"CODE", "part", "public", "a.js", "1"},
		{"code", "PART", "public", "a.js", "2"},
		{"code", "part", "assets", "a.js", "3"},
		{"code", "part", "public", "b.js", "4"},
		{"edited", "other", "assets", "c.js", "0"},
	}
	files := map[string]string{}
	for _, c := range cases {
		files[c.code+c.part+"/"+c.folder+"/"+c.name] = strings.Repeat(c.content, 2000)
	}
	root := testenv.Tree(t, files)
	s := NewServer(nil, func(_ context.Context, _, code string, parts ...string) (string, func(), error) {
		return root + "/" + code + parts[0], func() {}, nil
	}, zerolog.Nop())
	contents := map[string]string{} // by ETag
	for range 2 {
		for _, c := range cases {
			code := []*clusterpb.Artifact{{Digest: c.code, Parts: []*clusterpb.Blob{{Digest: c.part}}}}
			f, err := s.openPackaged(t.Context(), &state.Version{Config: &clusterpb.VersionConfig{Artifacts: code}}, c.folder, c.name, false)
			if err != nil {
				t.Fatal(err)
			}
			text, etag := visit(t, s, f)
			if text != strings.Repeat(c.content, 2000) {
				t.Errorf("%v: got %.10s", c, text)
			}
			contents[etag] = text
		}
	}
	if len(contents) != 5 || len(s.compressed.entries) != 5 {
		t.Errorf("five contents have %d ETags and %d compressed forms", len(contents), len(s.compressed.entries))
	}
}

// Anybody can make two files with one MD5 sum, which is an object's ETag.
func TestObjectsWithOneETagDoNotShareACompressedForm(t *testing.T) {
	t.Parallel()
	s := NewServer(nil, nil, zerolog.Nop())
	for i, c := range []struct {
		in       bucket.Bucket
		key      string
		revision uint64
	}{
		{bucket.Bucket{App: "a", Name: "b", Incarnation: 1}, "k", 1},
		{bucket.Bucket{App: "other", Name: "b", Incarnation: 1}, "k", 1},
		{bucket.Bucket{App: "a", Name: "other", Incarnation: 1}, "k", 1},
		{bucket.Bucket{App: "a", Name: "b", Incarnation: 2}, "k", 1},
		{bucket.Bucket{App: "a", Name: "b", Incarnation: 1}, "other", 1},
		{bucket.Bucket{App: "a", Name: "b", Incarnation: 1}, "k", 2},
	} {
		content := strings.Repeat(string(rune('a'+i)), 2000)
		o := &bucket.Object{Object: &eventspb.Object{Etag: "same", Bytes: 2000}, Key: c.key, Revision: c.revision}
		if text, _ := visit(t, s, fileOf(c.in, o, textFile{strings.NewReader(content)})); text != content {
			t.Errorf("%v: got %.10s", c, text)
		}
	}
}

func TestAFileWithoutRoomInTheCacheIsCompressedAsItIsSent(t *testing.T) {
	t.Parallel()
	content := strings.Repeat("x", 2000)
	if text, _ := visit(t, new(Server), &file{ReadSeekCloser: textFile{strings.NewReader(content)}, size: 2000}); text != content {
		t.Errorf("got %.10s", text)
	}
}
