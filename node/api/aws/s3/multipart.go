package s3

import (
	"cmp"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/budget"
)

type uploadBody struct {
	XMLName  xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ InitiateMultipartUploadResult"`
	Bucket   string
	Key      string
	UploadID string `xml:"UploadId"`
}

func (c *call) createUpload() (err error) {
	upload := &eventspb.Upload{Key: c.key, ChecksumAlgorithm: strings.ToLower(c.r.Header.Get("X-Amz-Checksum-Algorithm"))}
	upload.Headers, upload.Metadata = objectMetadata(c.r.Header)
	upload.FullChecksum = c.r.Header.Get("X-Amz-Checksum-Type") == "FULL_OBJECT"
	if name := upload.GetChecksumAlgorithm(); name != "" && newChecksum(name) == nil {
		return notImplemented("the checksum algorithm " + name)
	}
	if upload.Tags, err = c.headerTags(); err != nil {
		return err
	}
	u, err := c.cfg.Objects.Begin(c.ctx(), c.at, upload)
	if err != nil {
		return err
	}
	if upload.GetChecksumAlgorithm() != "" {
		c.w.Header().Set("X-Amz-Checksum-Algorithm", strings.ToUpper(upload.GetChecksumAlgorithm()))
	}
	return c.reply(http.StatusOK, uploadBody{Bucket: c.at.Name, Key: c.key, UploadID: u.ID})
}

// upload looks up the multipart upload named in the request.
func (c *call) upload() (*bucket.Upload, error) {
	return c.cfg.Objects.Upload(c.ctx(), c.at, c.key, c.param("uploadId"))
}

func (c *call) partNumber() (int, error) {
	n, err := strconv.Atoi(c.param("partNumber"))
	if err != nil {
		return 0, bucket.ErrPartNumber
	}
	return n, nil
}

func (c *call) uploadPart() error {
	number, err := c.partNumber()
	if err != nil {
		return err
	}
	u, err := c.upload()
	if err != nil {
		return err
	}
	body, err := c.checksums(c.body)
	if err != nil {
		return err
	}
	o, err := c.putPart(u, number, body, body.verify)
	if err != nil {
		return err
	}
	c.setChecksumHeaders(o)
	return c.empty(http.StatusOK)
}

// putPart stores a part with the upload's kind of checksum, unless verify records another.
func (c *call) putPart(u *bucket.Upload, number int, body io.Reader, verify func(*eventspb.Object) error) (*bucket.Object, error) {
	sum := newChecksum(u.GetChecksumAlgorithm())
	if sum == nil {
		return c.cfg.Objects.PutPart(c.ctx(), c.at, u, number, body, verify)
	}
	return c.cfg.Objects.PutPart(c.ctx(), c.at, u, number, io.TeeReader(body, sum), func(o *eventspb.Object) error {
		o.ChecksumAlgorithm = u.GetChecksumAlgorithm()
		o.Checksum = base64.StdEncoding.EncodeToString(sum.Sum(nil))
		return verify(o)
	})
}

type partCopyBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CopyPartResult"`
	LastModified string
	ETag         string
	Checksum     *checksumElement
}

// copyPart creates a part from an existing object. It has to read the data to compute
// the part's ETag.
func (c *call) copyPart() error {
	number, err := c.partNumber()
	if err != nil {
		return err
	}
	from, err := c.source()
	if err != nil {
		return err
	}
	u, err := c.upload()
	if err != nil {
		return err
	}
	header := c.r.Header.Get("X-Amz-Copy-Source-Range")
	part, ok, err := parseRange(header, from.GetBytes())
	if err != nil || header != "" && !ok {
		return errors.Join(err, invalidArgument("The x-amz-copy-source-range value must be of the form bytes=first-last"))
	}
	content := c.cfg.Objects.Read(c.ctx(), from, part.offset, part.length)
	defer func() { _ = content.Close() }()
	o, err := c.putPart(u, number, content, func(*eventspb.Object) error { return nil })
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, partCopyBody{Checksum: checksumOf(o), LastModified: formatTime(o.Modified), ETag: `"` + o.GetEtag() + `"`})
}

func (c *call) abortUpload() error {
	u, err := c.upload()
	if err != nil {
		return err
	}
	if err := c.cfg.Objects.Abort(c.ctx(), c.at, u); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

type completeBody struct {
	Parts []struct {
		PartNumber int
		ETag       string
		Checksum   checksumElement `xml:",any"`
	} `xml:"Part"`
}

type completedBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUploadResult"`
	Location     string
	Bucket       string
	Key          string
	ETag         string
	Checksum     *checksumElement
	ChecksumType string `xml:",omitempty"`
}

// completeUpload assembles the object. Its checksum headers describe the object, not the body.
func (c *call) completeUpload() error {
	raw, err := budget.ReadAll(c.ctx(), io.LimitReader(c.body, maxDocument+1))
	if err != nil {
		return err
	}
	var in completeBody
	if err := c.decodeXML(raw, &in); err != nil {
		return err
	}
	if len(raw) > maxDocument || len(in.Parts) == 0 || len(in.Parts) > bucket.MaxParts {
		return errXML
	}
	condition, err := c.condition()
	if err != nil {
		return err
	}
	parts := make([]bucket.Part, len(in.Parts))
	for i, part := range in.Parts {
		parts[i] = bucket.Part{Number: part.PartNumber, ETag: strings.Trim(part.ETag, `"`)}
	}
	var o *bucket.Object
	u, err := c.upload()
	if err == nil {
		check := func(o *eventspb.Object, parts []*bucket.Object) error { return c.checkUpload(u, in, o, parts) }
		o, err = c.cfg.Objects.Complete(c.ctx(), c.at, u, bucket.Completion{Parts: parts, If: condition, Check: check})
	}
	if err != nil {
		// A client that lost the response repeats its request, maybe while the first still runs.
		var lookup error
		if o, lookup = c.cfg.Objects.Get(c.ctx(), c.at, c.key); lookup != nil && !errors.Is(lookup, bucket.ErrNotFound) {
			return lookup
		}
		if o == nil || o.GetUploadId() != c.param("uploadId") || o.GetEtag() != bucket.MultipartETag(parts) {
			return err
		}
	}
	return c.reply(http.StatusOK, completedBody{
		Location: c.location(c.r.URL.Path), Bucket: c.at.Name, Key: c.key, ETag: `"` + o.GetEtag() + `"`,
		Checksum: checksumOf(o), ChecksumType: checksumType(o),
	})
}

// checkUpload compares an assembled object with what the client expects, and records its checksum.
func (c *call) checkUpload(u *bucket.Upload, in completeBody, o *eventspb.Object, parts []*bucket.Object) error {
	for i, part := range parts {
		if want := in.Parts[i].Checksum; strings.HasPrefix(want.XMLName.Local, "Checksum") && want.Value != "" && want.Value != part.GetChecksum() {
			return refuse(http.StatusBadRequest, "InvalidPart", fmt.Sprintf("Part %d has a different checksum.", part.Number()))
		}
	}
	if size := c.r.Header.Get("X-Amz-Mp-Object-Size"); size != "" && size != strconv.FormatInt(o.GetBytes(), 10) {
		return refuse(http.StatusBadRequest, "InvalidRequest", fmt.Sprintf("The parts have %d bytes, not %s.", o.GetBytes(), size))
	}
	given, err := c.checksums(c.body)
	if err != nil {
		return err
	}
	algorithm := cmp.Or(given.name, u.GetChecksumAlgorithm())
	full := u.GetFullChecksum() || algorithm == "crc64nvme" || c.r.Header.Get("X-Amz-Checksum-Type") == "FULL_OBJECT"
	o.ChecksumAlgorithm = algorithm
	o.Checksum = combineChecksums(algorithm, full && polynomial(algorithm) != 0, parts)
	if bare, _, _ := strings.Cut(o.GetChecksum(), "-"); given.want != "" && given.want != o.GetChecksum() && given.want != bare {
		return errDigest
	}
	return nil
}

type partsBody struct {
	XMLName          xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListPartsResult"`
	Bucket           string
	Key              string
	UploadID         string `xml:"UploadId"`
	PartNumberMarker int
	NextMarker       int `xml:"NextPartNumberMarker,omitempty"`
	MaxParts         int
	IsTruncated      bool
	Parts            []partEntry `xml:"Part"`
	StorageClass     string
}

type partEntry struct {
	PartNumber   int
	LastModified string
	ETag         string
	Size         int64
	Checksum     *checksumElement
}

func (c *call) listParts() error {
	u, err := c.upload()
	if err != nil {
		return err
	}
	limit, err := c.count("max-parts", bucket.MaxList)
	if err != nil {
		return err
	}
	after, err := c.count("part-number-marker", bucket.MaxParts)
	if err != nil {
		return err
	}
	if !c.has("part-number-marker") {
		after = 0
	}
	parts, more, err := c.cfg.Objects.Parts(c.ctx(), c.at, u, after, limit)
	if err != nil {
		return err
	}
	out := partsBody{
		Bucket: c.at.Name, Key: c.key, UploadID: u.ID, PartNumberMarker: after, MaxParts: limit, IsTruncated: more, StorageClass: "STANDARD",
	}
	for _, part := range parts {
		out.Parts = append(out.Parts, partEntry{part.Number(), formatTime(part.Modified), `"` + part.GetEtag() + `"`, part.GetBytes(), checksumOf(part)})
		out.NextMarker = part.Number()
	}
	return c.reply(http.StatusOK, out)
}

type uploadsBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListMultipartUploadsResult"`
	Bucket       string
	KeyMarker    string
	IDMarker     string `xml:"UploadIdMarker"`
	NextKey      string `xml:"NextKeyMarker,omitempty"`
	NextID       string `xml:"NextUploadIdMarker,omitempty"`
	Prefix       string
	EncodingType string `xml:"EncodingType,omitempty"`
	MaxUploads   int
	IsTruncated  bool
	Uploads      []uploadEntry `xml:"Upload"`
}

type uploadEntry struct {
	Key          string
	UploadID     string `xml:"UploadId"`
	Initiated    string
	StorageClass string
}

func (c *call) listUploads() error {
	encode, kind, err := c.encoder()
	if err != nil {
		return err
	}
	limit, err := c.count("max-uploads", bucket.MaxList)
	if err != nil {
		return err
	}
	if c.param("delimiter") != "" {
		return notImplemented("delimiter for uploads")
	}
	all, err := c.cfg.Objects.Uploads(c.ctx(), c.at, c.param("prefix"))
	if err != nil {
		return err
	}
	key := c.param("key-marker")
	id := c.param("upload-id-marker")
	out := uploadsBody{
		Bucket: c.at.Name, KeyMarker: encode(key), IDMarker: id, Prefix: encode(c.param("prefix")), EncodingType: kind, MaxUploads: limit,
	}
	for _, u := range all {
		upToMarker := u.ID <= id || key != "" && id == ""
		if u.GetKey() < key || u.GetKey() == key && upToMarker {
			continue
		}
		if len(out.Uploads) == limit {
			out.IsTruncated = true
			break
		}
		out.Uploads = append(out.Uploads, uploadEntry{encode(u.GetKey()), u.ID, formatTime(u.Started), "STANDARD"})
		out.NextKey = encode(u.GetKey())
		out.NextID = u.ID
	}
	return c.reply(http.StatusOK, out)
}
