package s3_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/internal/budget"
)

// bearer sends a request as curl would.
func (s *server) bearer(method, path, body string, headers ...string) (status int, answer string, h http.Header) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.url+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer bearer")
	req.Header.Set("Accept-Encoding", "identity") // no content is gzip here, whatever it says
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(raw), resp.Header
}

func TestTokensReachEveryAppByItsPath(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, tc := range []struct {
		method, path, body string
		headers            []string
		status             int
		want               string
	}{
		{"PUT", "/s3/shop/goods", "", nil, 200, ""},
		{"PUT", "/s3/shop/goods/a//b/", "0123456789", []string{"Content-Encoding", "gzip"}, 200, ""},
		{"GET", "/s3/shop/goods/a//b/", "", nil, 200, "0123456789"},
		{"GET", "/s3/default/goods/a//b/", "", nil, 404, "NoSuchBucket"},
		{"GET", "/s3/shop/goods/a//b/", "", []string{"Range", "bytes=2-4"}, 206, "234"},
		{"GET", "/s3/shop/goods/a//b/", "", []string{"Range", "bytes=20-"}, 416, "InvalidRange"},
		{"GET", "/s3/shop/goods/a//b/", "", []string{"Range", "bytes=0-1,3-4"}, 200, "0123456789"},
		{"GET", "/s3/shop/goods/a//b/", "", []string{"Range", "bytes=0-1", "If-Range", `"other"`}, 200, "0123456789"},
		{"GET", "/s3/shop/goods/a//b/?partNumber=1", "", nil, 206, "0123456789"},
		{"GET", "/s3/shop/goods/a//b/?partNumber=2", "", nil, 416, "InvalidPartNumber"},
		{"GET", "/s3/shop/goods/a//b/?torrent", "", nil, 501, "GetObjectTorrent"},
		{"PUT", "/s3/shop/goods/x", "x", []string{"X-Amz-Server-Side-Encryption", "aws:kms"}, 501, "NotImplemented"},
		{"PUT", "/s3/shop/goods/x", "x", []string{"X-Amz-Checksum-Crc32", "AAAAAA=="}, 400, "BadDigest"},
		{"PUT", "/s3/shop/goods/x", "123456789", []string{"X-Amz-Checksum-Crc64nvme", "rosUhgp5mIg="}, 200, ""},
		{"PUT", "/s3/shop/goods/x", "x", []string{"If-None-Match", "*"}, 412, "PreconditionFailed"},
		{"DELETE", "/s3/shop/goods/x", "", []string{"If-Match", `"other"`}, 412, "PreconditionFailed"},
		{"POST", "/s3/shop/goods?delete", "<Delete><Object><Key>x</Key>", nil, 400, "MalformedXML"},
		{"POST", "/s3/shop/goods?delete", `<!DOCTYPE d [<!ENTITY e SYSTEM "file:///etc/passwd">]><Delete><Object><Key>&e;</Key></Object></Delete>`, nil, 400, "MalformedXML"},
		{"POST", "/s3/shop/goods/x?uploadId=../../x", "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part></CompleteMultipartUpload>", nil, 404, "NoSuchUpload"},
		{"GET", "/s3/shop/goods?list-type=2&continuation-token=%25", "", nil, 400, "InvalidArgument"},
		{"GET", "/s3/shop/goods?prefix=%ff", "", nil, 400, "InvalidArgument"},
		{"PATCH", "/s3/shop/goods", "", nil, 405, "MethodNotAllowed"},
		{"DELETE", "/s3/shop/goods/x", "", nil, 204, ""},
	} {
		status, answer, h := s.bearer(tc.method, tc.path, tc.body, tc.headers...)
		if status != tc.status || !strings.Contains(answer, tc.want) {
			t.Errorf("%s %s %v: %d %s, want %d %s", tc.method, tc.path, tc.headers, status, answer, tc.status, tc.want)
		}
		if status >= 400 && h.Get("Content-Encoding") != "" {
			t.Errorf("%s %s: an error comes as %q", tc.method, tc.path, h.Get("Content-Encoding"))
		}
	}
	resp, err := http.Get(s.url + "/s3/shop/goods/a")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != 403 {
		t.Errorf("without a token: %d", resp.StatusCode)
	}
}

// A full disk is reported, and writes succeed once there is space again.
func TestAFullDiskIsSaidAndPasses(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	const path = "/s3/shop/goods/x"
	content := string(random(64 << 10))
	if status, answer, _ := s.bearer("PUT", "/s3/shop/goods", ""); status != 200 {
		t.Fatalf("make bucket: %d %s", status, answer)
	}
	if status, answer, _ := s.bearer("PUT", path, "old"); status != 200 {
		t.Fatalf("put: %d %s", status, answer)
	}
	s.blobs.Fail(fmt.Errorf("stage blob: %w", blob.ErrNoSpace))
	if status, answer, _ := s.bearer("PUT", path, content); status != 507 || !strings.Contains(answer, "InsufficientStorage") {
		t.Errorf("with a full disk: %d %s", status, answer)
	}
	if status, answer, _ := s.bearer("GET", path, ""); status != 200 || answer != "old" {
		t.Errorf("the old object: %d %q", status, answer)
	}
	s.blobs.Fail(nil)
	if status, answer, _ := s.bearer("PUT", path, content); status != 200 {
		t.Errorf("with room again: %d %s", status, answer)
	}
}

func TestSubresourcesLeaveTheBucketAlone(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.bearer("PUT", "/kept", "")
	for _, query := range []string{"?versioning", "?location", "?uploads", "?delete", "?unheard-of=1"} {
		for method, path := range map[string]string{"PUT": "/absent", "DELETE": "/kept"} {
			if status, body, _ := s.bearer(method, path+query, ""); status != http.StatusNotImplemented {
				t.Errorf("%s %s%s: %d %s", method, path, query, status, body)
			}
		}
	}
	for path, want := range map[string]int{"/absent": 404, "/kept": 200} {
		if status, _, _ := s.bearer("HEAD", path, ""); status != want {
			t.Errorf("HEAD %s: %d", path, status)
		}
	}
}

func TestExhaustedBudgetIsSlowDown(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.bearer("PUT", "/s3/shop/goods", "")
	s.budget.Store(budget.New(1 << 10))
	status, answer, h := s.bearer("PUT", "/s3/shop/goods/x", "data")
	if status != 503 || !strings.Contains(answer, "SlowDown") || h.Get("Retry-After") == "" {
		t.Errorf("%d %v %s", status, h, answer)
	}
}
