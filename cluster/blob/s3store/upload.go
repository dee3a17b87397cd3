package s3store

import (
	"bytes"
	"context"
	"crypto/md5" //nolint:gosec // the one checksum that every S3 store accepts; SHA-256 protects the content
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/covey-dev/covey/internal/errdefs"
)

const (
	// uploadID is the metadata that tells which upload has created an object.
	uploadID = "Covey-Upload"
	// maxParts is S3's limit for one upload. With the smallest parts that is 156 GiB, and with the largest 4.9 TiB.
	maxParts                 = 10_000
	minPartSize, maxPartSize = 16 << 20, 512 << 20
	// estimateMargin is how many times its expected size an upload may have.
	estimateMargin = 4
)

// Expect chooses the size of the parts for later uploads of about that many bytes. A stream does not
// tell its size, and that of the parts cannot change once it has begun.
func (s *Store) Expect(size uint64) {
	s.partSize.Store(int64(min(max(size/maxParts*estimateMargin, minPartSize), maxPartSize)))
}

// contentMD5 returns the header's value for a body. A bucket with Object Lock refuses an upload without it.
func contentMD5(body io.Reader) (string, error) {
	sum := md5.New() //nolint:gosec // see the import
	if _, err := io.Copy(sum, body); err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), nil
}

// Upload stores all of r and returns its size. The object appears only if r ends with io.EOF.
// It holds one part in memory. All parts but the last have the same size, because R2 accepts nothing else.
func (s *Store) Upload(ctx context.Context, name string, r io.Reader) (size int64, err error) {
	id := ""
	partSize := s.partSize.Load()
	mark := rand.Text()
	request := func(ctx context.Context, do func(w *watchdog) error) error {
		w := s.watch(ctx, "write", name)
		defer w.end()
		return w.retry(func() error { return do(w) })
	}
	if err := request(ctx, func(w *watchdog) (err error) {
		id, err = s.core.NewMultipartUpload(w.ctx, s.at.Bucket, w.key, minio.PutObjectOptions{UserMetadata: map[string]string{uploadID: mark}})
		return err
	}); err != nil {
		return 0, err
	}
	defer func() {
		if err != nil { // if this fails too, the parts stay until a lifecycle rule deletes them
			_ = request(context.WithoutCancel(ctx), func(w *watchdog) error { return s.core.AbortMultipartUpload(w.ctx, s.at.Bucket, w.key, id) })
		}
	}()
	var parts []minio.CompletePart
	var buf bytes.Buffer
	for {
		buf.Reset()
		n, err := buf.ReadFrom(io.LimitReader(r, partSize))
		if err != nil {
			return 0, err
		} else if n == 0 && len(parts) > 0 {
			break
		} else if len(parts) == maxParts {
			return 0, errdefs.WithRemedy(fmt.Errorf("write %s: it exceeds %d parts of %d MiB", s.at.Join(name), maxParts, partSize>>20),
				"write it to a file, and upload that with the store's own tools")
		}
		sum := sha256.Sum256(buf.Bytes())
		checksum, err := contentMD5(bytes.NewReader(buf.Bytes()))
		if err != nil {
			return 0, err
		}
		if err := request(ctx, func(w *watchdog) error {
			part, err := s.core.PutObjectPart(w.ctx, s.at.Bucket, w.key, id, len(parts)+1, w.body(bytes.NewReader(buf.Bytes()), n), n,
				minio.PutObjectPartOptions{Md5Base64: checksum, Sha256Hex: hex.EncodeToString(sum[:]), DisableContentSha256: true})
			if err == nil {
				parts = append(parts, minio.CompletePart{PartNumber: part.PartNumber, ETag: part.ETag})
				size = size + n
			}
			return err
		}); err != nil {
			return 0, err
		}
	}
	return size, request(ctx, func(w *watchdog) error {
		w.timer.Reset(s.at.timeout + time.Duration(len(parts))*time.Second) // joining the parts can take minutes
		_, err := s.core.CompleteMultipartUpload(w.ctx, s.at.Bucket, w.key, id, parts, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code == "NoSuchUpload" { // the response to an earlier attempt may have been lost
			if info, failed := s.core.StatObject(w.ctx, s.at.Bucket, w.key, minio.StatObjectOptions{}); info.UserMetadata[uploadID] == mark || w.isPassing(failed) {
				return failed
			}
		}
		return err
	})
}
