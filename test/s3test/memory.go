package s3test

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Memory is one bucket with versioning, under any name in the path. It checks no credentials, and
// lists everything on one page. The zero value is ready, and is safe for concurrent use.
type Memory struct {
	// Locked makes it refuse to delete a version that has data, as Object Lock does.
	Locked atomic.Bool

	mu      sync.Mutex
	objects map[string][]version      // the oldest first; guarded by mu
	uploads map[string]map[int][]byte // guarded by mu
	serial  int                       // guarded by mu
}

type version struct {
	id     string
	data   []byte
	marker bool
}

// Count returns how many objects a listing shows, and how many versions and markers the bucket stores.
func (m *Memory) Count() (visible, stored int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, versions := range m.objects {
		stored += len(versions)
		if m.currentLocked(key) != nil {
			visible++
		}
	}
	return visible, stored
}

// ServeHTTP implements http.Handler.
func (m *Memory) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	_, key, _ := strings.Cut(r.URL.Path[1:], "/")
	query := r.URL.Query()
	upload := query.Get("uploadId")
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects == nil {
		m.objects = map[string][]version{}
		m.uploads = map[string]map[int][]byte{}
	}
	m.serial++
	id := strconv.Itoa(m.serial)
	w.Header().Set("ETag", `"1"`)
	switch {
	case query.Has("location"):
		fmt.Fprint(w, "<LocationConstraint/>")
	case query.Has("versions"):
		m.listVersionsLocked(w, query.Get("prefix"))
	case key == "":
		m.listLocked(w, query.Get("prefix"), query.Get("start-after"))
	case query.Has("uploads"):
		m.uploads[id] = map[int][]byte{}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case upload != "" && m.uploads[upload] == nil:
		refusal{http.StatusNotFound, "NoSuchUpload", "there is no such upload"}.write(w)
	case r.Method == http.MethodPut && upload != "":
		number, _ := strconv.Atoi(query.Get("partNumber"))
		m.uploads[upload][number] = body
	case r.Method == http.MethodPost:
		var data []byte
		for _, number := range slices.Sorted(maps.Keys(m.uploads[upload])) {
			data = append(data, m.uploads[upload][number]...)
		}
		delete(m.uploads, upload)
		m.objects[key] = append(m.objects[key], version{id: id, data: data})
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		m.objects[key] = append(m.objects[key], version{id: id, data: body})
	case r.Method == http.MethodDelete && upload != "":
		delete(m.uploads, upload)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodDelete && query.Has("versionId"):
		m.deleteVersionLocked(w, key, query.Get("versionId"))
	case r.Method == http.MethodDelete:
		m.objects[key] = append(m.objects[key], version{id: id, marker: true})
		w.Header().Set("X-Amz-Delete-Marker", "true")
		w.WriteHeader(http.StatusNoContent)
	case m.currentLocked(key) == nil:
		refusal{http.StatusNotFound, "NoSuchKey", "there is no such object"}.write(w)
	default:
		current := m.currentLocked(key)
		w.Header().Set("X-Amz-Version-Id", current.id)
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(current.data))
	}
}

func (m *Memory) currentLocked(key string) *version {
	versions := m.objects[key]
	if len(versions) == 0 || versions[len(versions)-1].marker {
		return nil
	}
	return &versions[len(versions)-1]
}

func (m *Memory) deleteVersionLocked(w http.ResponseWriter, key, id string) {
	if i := slices.IndexFunc(m.objects[key], func(v version) bool { return v.id == id }); i >= 0 {
		if m.Locked.Load() && !m.objects[key][i].marker {
			refusal{http.StatusForbidden, "AccessDenied", "the object is locked"}.write(w)
			return
		}
		m.objects[key] = slices.Delete(m.objects[key], i, i+1)
	}
	w.WriteHeader(http.StatusNoContent)
}

func (m *Memory) keysLocked(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.objects)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

func (m *Memory) listLocked(w io.Writer, prefix, after string) {
	fmt.Fprint(w, "<ListBucketResult>")
	for _, key := range m.keysLocked(prefix) {
		if current := m.currentLocked(key); current != nil && key > after {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", html.EscapeString(key), len(current.data))
		}
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func (m *Memory) listVersionsLocked(w io.Writer, prefix string) {
	fmt.Fprint(w, "<ListVersionsResult>")
	for _, key := range m.keysLocked(prefix) {
		for i, v := range slices.Backward(m.objects[key]) {
			element := "Version"
			if v.marker {
				element = "DeleteMarker"
			}
			fmt.Fprintf(w, "<%[1]s><Key>%s</Key><VersionId>%s</VersionId><IsLatest>%t</IsLatest></%[1]s>", element, html.EscapeString(key), v.id, i == len(m.objects[key])-1)
		}
	}
	fmt.Fprint(w, "</ListVersionsResult>")
}
