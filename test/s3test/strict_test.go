package s3test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStrictRefusesWhatEachProviderWould(t *testing.T) {
	t.Parallel()
	bucket := new(Memory)
	store := Strict(bucket)
	const summed = "X-Amz-Checksum-Crc32"
	for _, c := range []struct{ request, header, body, want string }{
		{"POST /b/big?uploads", "", "", "<UploadId>1<"},
		{"PUT /b/big?uploadId=1&partNumber=1", "", "x", "InvalidRequest"},
		{"PUT /b/big?uploadId=1&partNumber=1", summed, "x", ""},
		{"PUT /b/big?uploadId=1&partNumber=2", summed, "xx", ""},
		{"PUT /b/big?uploadId=1&partNumber=10001", summed, "x", "InvalidArgument"},
		{"POST /b/big?uploadId=1", "", "", "InvalidPart"},
		{"PUT /b/small", "", "x", "InvalidRequest"},
		{"PUT /b/small", "Content-MD5", "x", "BadDigest"},
		{"PUT /b/small", summed, "x", ""},
		{"DELETE /b/small", "", "", ""},
		{"DELETE /b/small", "", "", "NoSuchKey"},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		r, w := httptest.NewRequest(method, target, strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set(c.header, "AAAAAA==")
		if store.ServeHTTP(w, r); !strings.Contains(w.Body.String(), c.want) || c.want == "" && w.Code >= http.StatusMultipleChoices {
			t.Errorf("%s: got %d %s, want %q", c.request, w.Code, w.Body, c.want)
		}
	}
	if visible, stored := bucket.Count(); visible != 0 || stored != 2 {
		t.Errorf("%d objects are visible, and %d versions stored; want only a version and its marker", visible, stored)
	}
}
