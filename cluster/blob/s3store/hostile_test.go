package s3store

import (
	"bufio"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/covey-dev/covey/test/testenv"
)

const (
	objectHead = "HTTP/1.1 200 OK\r\nLast-Modified: Mon, 02 Jan 2006 15:04:05 GMT\r\nETag: \"e\"\r\n"
	lostUpload = "HTTP/1.1 404 Not Found\r\n\r\n<Error><Code>NoSuchUpload</Code></Error>"
	slowDown   = "HTTP/1.1 503 Slow Down\r\n\r\n<Error><Code>SlowDown</Code><Message>SlowDown</Message></Error>"
)

// wire runs test in fake time, with a store that writes the raw response to each request and hangs up.
func wire(t *testing.T, options string, serve func(w io.Writer, r *http.Request), test func(t *testing.T, s *Store)) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	testenv.FakeTime(t, func(t *testing.T) {
		at, err := Parse("s3://bucket/p?endpoint=http://store" + options)
		if err != nil {
			t.Fatal(err)
		}
		s, err := New(at)
		if err != nil {
			t.Fatal(err)
		}
		var serving sync.WaitGroup
		defer serving.Wait()
		defer s.Close()
		s.transport.Proxy, s.transport.DisableKeepAlives = nil, true
		s.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			serving.Go(func() {
				defer theirs.Close()
				if r, err := http.ReadRequest(bufio.NewReader(theirs)); err == nil {
					_, _ = io.Copy(io.Discard, r.Body)
					serve(theirs, r)
				}
			})
			return ours, nil
		}
		test(t, s)
	})
}

// step names a request.
func step(r *http.Request) string {
	for _, name := range []string{"location", "list-type", "uploads", "partNumber", "uploadId"} {
		if r.URL.Query().Has(name) {
			return name
		}
	}
	return r.Method
}

// honest answers like a store that has the object p/x.
func honest(w io.Writer, r *http.Request) {
	if r.Method == http.MethodDelete {
		fmt.Fprint(w, "HTTP/1.1 204 No Content\r\n\r\n")
		return
	}
	fmt.Fprint(w, objectHead+"\r\n"+map[string]string{
		"location": "<LocationConstraint>here</LocationConstraint>", "GET": "x",
		"list-type": "<ListBucketResult><Contents><Key>p/x</Key></Contents></ListBucketResult>",
		"uploads":   "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>",
		"uploadId":  "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>",
	}[step(r)])
}

// steps lists the requests of useAll.
var steps = []string{"location", "PUT", "GET", "list-type", "DELETE", "uploads", "partNumber", "uploadId"}

// useAll stops at the first error. It reads only the start of an object.
func useAll(ctx context.Context, s *Store) error {
	if err := s.Put(ctx, "x", strings.NewReader("x"), 1, sha256.Sum256([]byte("x"))); err != nil {
		return err
	}
	body, _, err := s.Get(ctx, "x")
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(io.Discard, io.LimitReader(body, 1<<20)); err != nil {
		return err
	} else if err := s.List(ctx, "x", func(string, int64) bool { return true }); err != nil {
		return err
	} else if err := s.Delete(ctx, "x"); err != nil {
		return err
	}
	_, err = s.Upload(ctx, "x", strings.NewReader("x"))
	return err
}

func TestEveryRequestIsRetriedUntilTheTimeout(t *testing.T) {
	for name, refusal := range map[string]string{
		"SlowDown": slowDown, "a reset": "", "a proxy": "HTTP/1.1 502 Bad Gateway\r\n\r\n" + strings.Repeat("<p>", 1000),
		"a cut": "HTTP/1.1 500 Error\r\nContent-Length: 100\r\n\r\n<Err", "429": "HTTP/1.1 429 Too Many\r\n\r\n",
	} {
		for _, refused := range steps {
			for _, outage := range []time.Duration{10 * time.Second, time.Hour} {
				var since atomic.Pointer[time.Time]
				var requests atomic.Int64
				wire(t, "", func(w io.Writer, r *http.Request) {
					if step(r) == refused {
						since.CompareAndSwap(nil, new(time.Now()))
					}
					if requests.Add(1); step(r) == refused && time.Since(*since.Load()) < outage {
						fmt.Fprint(w, refusal)
					} else {
						honest(w, r)
					}
				}, func(t *testing.T, s *Store) {
					began, err := time.Now(), useAll(t.Context(), s)
					if (err == nil) != (outage < defaultTimeout) || err != nil && !errors.Is(err, ErrStalled) || time.Since(began) > 3*defaultTimeout || requests.Load() > 100 {
						t.Errorf("%s at %s for %v: %d requests in %v: %v", name, refused, outage, requests.Load(), time.Since(began), err)
					} else if err != nil && name == "SlowDown" && !strings.Contains(err.Error(), name) {
						t.Errorf("the cause is missing: %v", err)
					}
				})
			}
		}
	}
}

func TestALastingRefusalIsNotRetried(t *testing.T) {
	wire(t, "&region=here", func(w io.Writer, _ *http.Request) { fmt.Fprint(w, "HTTP/1.1 403 Forbidden\r\n\r\n") }, func(t *testing.T, s *Store) {
		if began, err := time.Now(), useAll(t.Context(), s); err == nil || time.Since(began) > time.Second {
			t.Errorf("%v after %v", err, time.Since(began))
		}
	})
}

func TestAHostileStoreCostsLittle(t *testing.T) {
	for name, attack := range map[string]struct {
		start, repeated string
		pause           time.Duration
	}{
		"a header":      {start: objectHead + "X: ", repeated: "x"},
		"headers":       {start: objectHead, repeated: "Set-Cookie: a=b\r\n"},
		"hints":         {repeated: "HTTP/1.1 103 Early Hints\r\n\r\n"},
		"garbage":       {repeated: "\x1b[2J\x00\xff"},
		"a huge length": {start: objectHead + "Content-Length: 9000000000000000000\r\n\r\n<a>", repeated: "x"},
		"nesting":       {start: objectHead + "\r\n", repeated: "<a>"},
		"attributes":    {start: objectHead + "\r\n<a ", repeated: `b="" `},
		"entries":       {start: objectHead + "\r\n<ListBucketResult>", repeated: "<Contents/>"},
		"gzip":          {start: objectHead + "Content-Encoding: gzip\r\n\r\n\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x00", repeated: "\x00\x00\x00\xff\xff"},
		"an error":      {start: "HTTP/1.1 400 Bad\r\n\r\n<Error><Message>", repeated: "\u009b\n"},
		"a slow header": {start: objectHead, repeated: "X: y\r\n", pause: time.Second},
		"a slow body":   {start: objectHead + "\r\n", repeated: " ", pause: time.Second},
	} {
		for _, attacked := range steps {
			var most atomic.Int64
			wire(t, "&timeout=2s", func(w io.Writer, r *http.Request) {
				if step(r) != attacked {
					honest(w, r)
					return
				}
				n, err := io.WriteString(w, attack.start)
				for chunk := []byte(strings.Repeat(attack.repeated, map[bool]int{true: 1000, false: 1}[attack.pause == 0])); err == nil && n < 8<<20; n += len(chunk) {
					time.Sleep(attack.pause)
					_, err = w.Write(chunk)
					most.Store(max(most.Load(), int64(n)))
				}
			}, func(t *testing.T, s *Store) {
				began, err := time.Now(), useAll(t.Context(), s)
				if text := fmt.Sprint(err); time.Since(began) > time.Minute || len(text) > 1000 || strings.ContainsAny(text, "\x1b\u009b\n") {
					t.Errorf("%s at %s: after %v: %.2000q", name, attacked, time.Since(began), text)
				}
			})
			if most.Load() > 300<<10 && attacked != "GET" {
				t.Errorf("%s at %s: read %d bytes", name, attacked, most.Load())
			}
		}
	}
}

func TestAListingThatNeverEndsFails(t *testing.T) {
	for want, key := range map[string]func(int) string{
		"stalled":       func(int) string { return "" },
		"repeats":       func(int) string { return "<Contents><Key>p/x</Key></Contents>" },
		"has not ended": func(n int) string { return fmt.Sprintf("<Contents><Key>p/x%09d</Key></Contents>", n) },
	} {
		pages := 0
		wire(t, "&region=here", func(w io.Writer, _ *http.Request) {
			pages++
			time.Sleep(time.Second)
			fmt.Fprintf(w, "%s\r\n<R><IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>%s</R>", objectHead, key(pages))
		}, func(t *testing.T, s *Store) {
			if err := s.List(t.Context(), "x", func(string, int64) bool { return true }); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}

func TestBrokenTransfersContinue(t *testing.T) {
	const part, parts = 2 * minProgress, 20 // which take longer than the timeout
	var mark atomic.Value
	wire(t, "&region=here", func(w io.Writer, r *http.Request) {
		time.Sleep(time.Second)
		switch after := r.URL.Query().Get("start-after"); step(r) {
		case "GET":
			var from int
			if _, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); !strings.HasSuffix(r.URL.Path, "ignores") {
				fmt.Fprintf(w, "%sContent-Range: bytes %d-\r\n", objectHead, from)
			} else {
				fmt.Fprint(w, objectHead)
			}
			fmt.Fprintf(w, "Content-Length: %d\r\n\r\n%s", part*parts-from, strings.Repeat(string(rune('a'+from/part)), part))
		case "list-type":
			if !r.URL.Query().Has("continuation-token") {
				fmt.Fprintf(w, "%s\r\n<R><IsTruncated>%t</IsTruncated><NextContinuationToken>t</NextContinuationToken><Contents><Key>p/x%s</Key></Contents></R>",
					objectHead, len(after) < 10, strings.TrimPrefix(after, "p/"))
			}
		case "uploadId":
			fmt.Fprint(w, lostUpload)
		case "HEAD":
			fmt.Fprintf(w, "%sX-Amz-Meta-Covey-Upload: %s\r\nContent-Length: 1\r\n\r\n", objectHead, mark.Load())
		case "uploads":
			mark.CompareAndSwap(nil, r.Header.Get("X-Amz-Meta-Covey-Upload"))
			fallthrough
		default:
			honest(w, r)
		}
	}, func(t *testing.T, s *Store) {
		for name, whole := range map[string]bool{"x": true, "ignores": false} {
			body, _, err := s.Get(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(body); (err == nil) != whole || whole && (len(got) != part*parts || got[len(got)-1] != 'a'+parts-1) {
				t.Errorf("%s has %d bytes: %v", name, len(got), err)
			}
			_ = body.Close()
		}
		listed := 0
		if err := s.List(t.Context(), "x", func(string, int64) bool { listed++; return true }); err != nil || listed != 9 {
			t.Errorf("listed %d: %v", listed, err)
		}
		for _, completed := range []bool{true, false} { // the second finds the object of the first
			if _, err := s.Upload(t.Context(), "x", strings.NewReader("x")); (err == nil) != completed {
				t.Errorf("an upload that is gone, and was completed (%t): %v", completed, err)
			}
		}
	})
}

func TestRequestsGoWhereTheOptionsSayAndAreSignedForIt(t *testing.T) {
	for options, want := range map[string]string{
		"": "store/bucket/", "/v1/s3/": "store/v1/s3/bucket/", "&addressing=virtual": "bucket.store/", ":9000/s3&addressing=virtual": "bucket.store:9000/s3/",
	} {
		wire(t, options, func(w io.Writer, r *http.Request) {
			got := r.Header.Get("Authorization")
			r.Header.Del("Content-Length")
			r.Header.Del("Connection")
			if again := signer.SignV4(*r, "key", "secret", "", strings.Split(got, "/")[2]); !strings.HasPrefix(r.Host+r.URL.Path, want) || got != again.Header.Get("Authorization") {
				t.Errorf("%s: %s %s%s has the signature\n%s, want\n%s", options, r.Method, r.Host, r.URL, got, again.Header.Get("Authorization"))
			}
			honest(w, r)
		}, func(t *testing.T, s *Store) {
			if err := useAll(t.Context(), s); err != nil {
				t.Error(err)
			}
		})
	}
}
