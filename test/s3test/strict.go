// Package s3test has what tests need to find out whether a client works with every S3 store: the
// [Strict] mode for any store, and a store in [Memory].
package s3test

import (
	"bytes"
	"crypto/md5" //nolint:gosec // the header's algorithm
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
)

// strict refuses what any one provider would, although the store behind it accepts it.
type strict struct {
	store http.Handler

	mu      sync.Mutex
	exists  map[string]bool        // by path; guarded by mu
	uploads map[string]map[int]int // the sizes of parts, by upload and number; guarded by mu
}

// Strict returns a store with these rules. It must see all writes to the bucket.
//
//   - Amazon S3 with Object Lock: every upload of an object or a part has a checksum. See the header Content-MD5 in
//     https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutObject.html, and https://github.com/s3tools/s3cmd/issues/1436 for parts.
//   - Google Cloud Storage: deleting a missing object fails with 404. See https://github.com/apache/opendal/pull/2941.
//   - Cloudflare R2: an upload has at most 10,000 parts. All but the last have the same size, and the last is not larger.
//     See https://developers.cloudflare.com/r2/objects/multipart-objects/.
//   - Backblaze B2: a deletion without a version only adds a delete marker. See https://www.backblaze.com/apidocs/s3-delete-object.
//     For this rule, the store behind must have versioning, as [Memory] does.
func Strict(store http.Handler) http.Handler {
	return &strict{store: store, exists: map[string]bool{}, uploads: map[string]map[int]int{}}
}

func (s *strict) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if refusal := s.check(r, body); refusal != nil {
		refusal.write(w)
		return
	}
	s.store.ServeHTTP(w, r)
}

func (s *strict) check(r *http.Request, body []byte) *refusal {
	if r.Method == http.MethodPut {
		if refused := checkSum(r.Header, body); refused != nil {
			return refused
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	query := r.URL.Query()
	upload := query.Get("uploadId")
	switch {
	case r.Method == http.MethodPut && upload != "":
		number, _ := strconv.Atoi(query.Get("partNumber"))
		if number > 10_000 {
			return &refusal{http.StatusBadRequest, "InvalidArgument", "there are too many parts"}
		} else if s.uploads[upload] == nil {
			s.uploads[upload] = map[int]int{}
		}
		s.uploads[upload][number] = len(body)
	case r.Method == http.MethodPost && upload != "":
		parts := s.uploads[upload]
		for number, size := range parts {
			if size > parts[1] || size < parts[1] && number < len(parts) {
				return &refusal{http.StatusBadRequest, "InvalidPart", "all parts but the last must have the same size"}
			}
		}
		s.exists[r.URL.Path] = true
	case r.Method == http.MethodPut:
		s.exists[r.URL.Path] = true
	case r.Method == http.MethodDelete && len(query) == 0:
		if !s.exists[r.URL.Path] {
			return &refusal{http.StatusNotFound, "NoSuchKey", "there is no such object"}
		}
		delete(s.exists, r.URL.Path)
	}
	return nil
}

func checkSum(header http.Header, body []byte) *refusal {
	sum := md5.Sum(body) //nolint:gosec // see the import
	if given := header.Get("Content-MD5"); given == base64.StdEncoding.EncodeToString(sum[:]) {
		return nil
	} else if given != "" {
		return &refusal{http.StatusBadRequest, "BadDigest", "the body does not have that Content-MD5"}
	}
	for name := range header {
		if strings.HasPrefix(name, "X-Amz-Checksum-") {
			return nil
		}
	}
	return &refusal{http.StatusBadRequest, "InvalidRequest", "an upload needs Content-MD5 or x-amz-checksum-"}
}

type refusal struct {
	status        int
	code, message string
}

func (r refusal) write(w http.ResponseWriter) {
	w.WriteHeader(r.status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", r.code, r.message)
}
