package s3store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/minio/minio-go/v7"

	"github.com/covey-dev/covey/internal/errdefs"
)

// maxVersions bounds the versions that one deletion lists. Covey writes a name once, unless it has to retry.
const maxVersions = 1000

// markedKey is the key of a context's *atomic.Bool, which the transport sets if a deletion has only added a delete marker.
type markedKey struct{}

// noteMarker does that, because the library does not tell.
func noteMarker(req *http.Request, resp *http.Response) {
	if marked, ok := req.Context().Value(markedKey{}).(*atomic.Bool); ok && resp.Header.Get("X-Amz-Delete-Marker") == "true" {
		marked.Store(true)
	}
}

// Delete deletes an object, if it exists. A bucket with versioning only hides it, so Delete then deletes its
// versions too. It succeeds although the store refuses that, which [Store.Retained] then reports.
func (s *Store) Delete(ctx context.Context, name string) error {
	var marked atomic.Bool
	if err := s.remove(context.WithValue(ctx, markedKey{}, &marked), name, ""); err != nil {
		return err
	}
	var err error
	if marked.Load() && !s.at.keepVersions {
		err = s.removeVersions(ctx, name)
	}
	if err == nil {
		s.retained.Store(nil)
	} else if ctx.Err() == nil {
		problem, _ := errdefs.Explain(err, "")
		s.retained.Store(new(errdefs.WithRemedy(
			fmt.Errorf("deleting frees no space in %s%s, because it keeps old versions (%s)", Scheme, s.at.Bucket, problem),
			"allow s3:ListBucketVersions and s3:DeleteObjectVersion; or let a lifecycle rule expire noncurrent versions, and add ?versions=keep to the URL")))
	}
	return ctx.Err()
}

// Retained returns an error if the latest deletion has not freed its object's space.
func (s *Store) Retained() error {
	if err := s.retained.Load(); err != nil {
		return *err
	}
	return nil
}

// Versioned reports whether an object that was read has had a version.
func (s *Store) Versioned() bool { return s.versioned.Load() }

// remove deletes one version of an object or, if version is empty, the object. Google's store answers
// with 404 if that is missing, where the others report success.
func (s *Store) remove(ctx context.Context, name, version string) error {
	w := s.watch(ctx, "delete", name)
	defer w.end()
	err := w.retry(func() error {
		return s.core.RemoveObject(w.ctx, s.at.Bucket, w.key, minio.RemoveObjectOptions{VersionID: version})
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// removeVersions deletes the hidden versions of an object. The markers go last, because a version
// that cannot be deleted would come back without them.
func (s *Store) removeVersions(ctx context.Context, name string) error {
	hidden, markers, err := s.versions(ctx, name)
	if err != nil {
		return err
	}
	for _, version := range slices.Concat(hidden, markers) {
		if err := s.remove(ctx, name, version); err != nil {
			return err
		}
	}
	return nil
}

// versions lists the IDs of an object's versions, except one that was written after its deletion.
func (s *Store) versions(ctx context.Context, name string) (hidden, markers []string, _ error) {
	w := s.watch(ctx, "list the versions of", name)
	defer w.end()
	err := w.retry(func() error {
		hidden = nil
		markers = nil
		listed := 0
		for o := range s.core.ListObjectsIter(w.ctx, s.at.Bucket, minio.ListObjectsOptions{Prefix: w.key, Recursive: true, WithVersions: true, MaxKeys: lookupKeys}) {
			listed++
			switch {
			case o.Err != nil:
				return o.Err
			case listed > maxVersions:
				return fmt.Errorf("there are over %d", maxVersions)
			case o.Key != w.key || o.VersionID == "":
			case o.IsDeleteMarker:
				markers = append(markers, o.VersionID)
			case !o.IsLatest:
				hidden = append(hidden, o.VersionID)
			}
		}
		return w.ctx.Err() // a canceled listing just ends
	})
	return hidden, markers, err
}
