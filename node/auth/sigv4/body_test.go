package sigv4_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/covey-dev/covey/node/auth/sigv4"
)

// chunkedHead and its chunks are the example that S3's documentation works through: 65 KiB
// of the letter a, in chunks of 64 KiB.
const chunkedHead = "PUT /examplebucket/chunkObject.txt HTTP/1.1\r\n" +
	"Host: s3.amazonaws.com\r\n" +
	"x-amz-date: 20130524T000000Z\r\n" +
	"x-amz-storage-class: REDUCED_REDUNDANCY\r\n" +
	"Authorization: AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request," +
	"SignedHeaders=content-encoding;content-length;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;x-amz-storage-class," +
	"Signature=4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9\r\n" +
	"x-amz-content-sha256: STREAMING-AWS4-HMAC-SHA256-PAYLOAD\r\n" +
	"Content-Encoding: aws-chunked\r\n" +
	"x-amz-decoded-content-length: 66560\r\n" +
	"Content-Length: 66824\r\n\r\n"

func chunkedBody() string {
	return "10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648\r\n" + strings.Repeat("a", 65536) + "\r\n" +
		"400;chunk-signature=0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497\r\n" + strings.Repeat("a", 1024) + "\r\n" +
		"0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9\r\n\r\n"
}

var s3Key = sigv4.DayKey("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY", "20130524")

// content verifies a request to S3 and reads its body.
func content(t testing.TB, r *http.Request) ([]byte, *sigv4.Body, error) {
	t.Helper()
	claim, err := sigv4.Parse(r, sigv4.ServiceS3, time.Date(2013, 5, 24, 0, 0, 0, 0, time.UTC))
	if err != nil {
		return nil, nil, err
	}
	if err := claim.VerifyHead(s3Key); err != nil {
		return nil, nil, err
	}
	body := claim.Body(s3Key)
	raw, err := io.ReadAll(body)
	return raw, body, err
}

func TestPublishedChunksVerify(t *testing.T) {
	t.Parallel()
	r := request(t, chunkedHead+chunkedBody())
	r.Body = io.NopCloser(iotest.HalfReader(r.Body))
	got, _, err := content(t, r)
	if err != nil || !bytes.Equal(got, bytes.Repeat([]byte("a"), 66560)) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestChangedChunksAreRefused(t *testing.T) {
	t.Parallel()
	whole := chunkedBody()
	second := strings.Index(whole, "400;")
	for name, body := range map[string]string{
		"a byte":           strings.Replace(whole, "aaaa", "aaba", 1),
		"the last byte":    whole[:second+90] + "b" + whole[second+91:],
		"a signature":      strings.Replace(whole, "=0055", "=0056", 1),
		"a chunk left out": whole[:second] + whole[strings.Index(whole, "\r\n0;")+2:],
		"cut":              whole[:len(whole)-90],
		"cut at a chunk":   whole[:second],
		"a size":           strings.Replace(whole, "400;", "3ff;", 1),
		"no signature":     strings.Replace(whole, ";chunk-signature", ";x", 1),
		"no frames":        strings.Repeat("a", len(whole)),
	} {
		r := request(t, chunkedHead+whole)
		r.Body = io.NopCloser(strings.NewReader(body))
		_, _, err := content(t, r)
		if _, ok := errors.AsType[*sigv4.Error](err); !ok && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnsignedTrailersAreRead(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, body, want string
		ok               bool
	}{
		{"one chunk", "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n", "hello", true},
		{"two chunks", "3\r\nhel\r\n2\r\nlo\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n", "hello", true},
		{"without an end", "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n", "hello", true},
		{"longer than declared", "6\r\nhello!\r\n0\r\n\r\n", "hello!", false},
		{"a trailer without a name", "5\r\nhello\r\n0\r\n:x\r\n\r\n", "hello", false},
	} {
		r := request(t, "PUT /b/k HTTP/1.1\r\nHost: x\r\nX-Amz-Content-Sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER\r\nX-Amz-Decoded-Content-Length: 5\r\n\r\n")
		r.Body = io.NopCloser(iotest.OneByteReader(strings.NewReader(tc.body)))
		body := sigv4.UnsignedBody(r)
		got, err := io.ReadAll(body)
		if string(got) != tc.want || (err == nil) != tc.ok {
			t.Errorf("%s: %q, %v", tc.name, got, err)
		}
		if tc.ok && body.Trailer.Get("X-Amz-Checksum-Crc32") != "NhCmhg==" {
			t.Errorf("%s: trailers %v", tc.name, body.Trailer)
		}
	}
}

// FuzzChunks checks that the output is never longer than the input and that only the
// signed payload verifies.
func FuzzChunks(f *testing.F) {
	f.Add(chunkedBody(), true)
	f.Add("5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n", false)
	f.Add("ffffffffffffffff;chunk-signature=\r\n", true)
	f.Fuzz(func(t *testing.T, raw string, signed bool) {
		r := request(t, chunkedHead)
		r.Body = io.NopCloser(strings.NewReader(raw))
		if !signed {
			r.Header.Set("X-Amz-Decoded-Content-Length", "")
			got, err := io.ReadAll(sigv4.UnsignedBody(r))
			if len(got) > len(raw) {
				t.Errorf("%d bytes of %d, %v", len(got), len(raw), err)
			}
			return
		}
		got, _, err := content(t, r)
		if err == nil && string(got) != strings.Repeat("a", 66560) {
			t.Errorf("%d bytes passed", len(got))
		}
	})
}

func TestServiceIsReadFromEitherPlace(t *testing.T) {
	t.Parallel()
	for head, want := range map[string]string{
		chunkedHead: "s3",
		published:   "iam",
		"GET /b/k?X-Amz-Credential=K%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Signature=1 HTTP/1.1\r\nHost: x\r\n\r\n": "s3",
		"GET /b/k?X-Amz-Credential=K/20130524/us-east-1/sqs/aws4_request HTTP/1.1\r\nHost: x\r\n\r\n":                          "sqs",
		"GET /b/k?X-Amz-Credential=%zz HTTP/1.1\r\nHost: x\r\n\r\n":                                                            "",
		"GET / HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer Credential=K/20130524/us-east-1/s3/aws4_request\r\n\r\n":           "",
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n": "",
	} {
		if got := sigv4.Service(request(t, head)); got != want {
			t.Errorf("%.80q: %q, want %q", head, got, want)
		}
	}
}
