package s3

import (
	"encoding/xml"
	"errors"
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
	Bucket   string   `xml:"Bucket"`
	Key      string   `xml:"Key"`
	UploadID string   `xml:"UploadId"`
}

func (c *call) createUpload() error {
	upload := &eventspb.Upload{Key: c.key, ChecksumAlgorithm: strings.ToLower(c.r.Header.Get("X-Amz-Checksum-Algorithm"))}
	upload.Headers, upload.Metadata = objectMetadata(c.r.Header)
	u, err := c.cfg.Objects.Begin(c.ctx(), c.at, upload)
	if err != nil {
		return err
	}
	if upload.GetChecksumAlgorithm() != "" {
		c.w.Header().Set("X-Amz-Checksum-Algorithm", strings.ToUpper(upload.GetChecksumAlgorithm()))
	}
	c.reply(http.StatusOK, uploadBody{Bucket: c.at.Name, Key: c.key, UploadID: u.ID})
	return nil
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
	o, err := c.cfg.Objects.PutPart(c.ctx(), c.at, u, number, body, body.verify)
	if err != nil {
		return err
	}
	c.setChecksumHeaders(o)
	return c.empty(http.StatusOK)
}

type partCopyBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CopyPartResult"`
	LastModified string   `xml:"LastModified"`
	ETag         string   `xml:"ETag"`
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
	o, err := c.cfg.Objects.PutPart(c.ctx(), c.at, u, number, content, nil)
	if err != nil {
		return err
	}
	c.reply(http.StatusOK, partCopyBody{LastModified: formatTime(o.Modified), ETag: `"` + o.GetEtag() + `"`})
	return nil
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
		PartNumber int    `xml:"PartNumber"`
		ETag       string `xml:"ETag"`
	} `xml:"Part"`
}

type completedBody struct {
	XMLName  xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CompleteMultipartUploadResult"`
	Location string   `xml:"Location"`
	Bucket   string   `xml:"Bucket"`
	Key      string   `xml:"Key"`
	ETag     string   `xml:"ETag"`
}

// completeUpload assembles the object. It ignores checksum headers, which describe the
// whole object; each part was verified on upload.
func (c *call) completeUpload() error {
	raw, err := budget.ReadAll(c.ctx(), io.LimitReader(c.body, maxDocument+1))
	if err != nil {
		return err
	}
	var in completeBody
	if len(raw) > maxDocument || xml.Unmarshal(raw, &in) != nil || len(in.Parts) == 0 || len(in.Parts) > bucket.MaxParts {
		return errXML
	}
	u, err := c.upload()
	if err != nil {
		return err
	}
	condition, err := c.condition()
	if err != nil {
		return err
	}
	parts := make([]bucket.Part, len(in.Parts))
	for i, part := range in.Parts {
		parts[i] = bucket.Part{Number: part.PartNumber, ETag: strings.Trim(part.ETag, `"`)}
	}
	o, err := c.cfg.Objects.Complete(c.ctx(), c.at, u, parts, condition)
	if err != nil {
		return err
	}
	c.reply(http.StatusOK, completedBody{Location: "/" + c.at.Name + "/" + c.key, Bucket: c.at.Name, Key: c.key, ETag: `"` + o.GetEtag() + `"`})
	return nil
}

type partsBody struct {
	XMLName          xml.Name    `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListPartsResult"`
	Bucket           string      `xml:"Bucket"`
	Key              string      `xml:"Key"`
	UploadID         string      `xml:"UploadId"`
	PartNumberMarker int         `xml:"PartNumberMarker"`
	NextMarker       int         `xml:"NextPartNumberMarker,omitempty"`
	MaxParts         int         `xml:"MaxParts"`
	IsTruncated      bool        `xml:"IsTruncated"`
	Parts            []partEntry `xml:"Part"`
	StorageClass     string      `xml:"StorageClass"`
}

type partEntry struct {
	PartNumber   int    `xml:"PartNumber"`
	LastModified string `xml:"LastModified"`
	ETag         string `xml:"ETag"`
	Size         int64  `xml:"Size"`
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
		out.Parts = append(out.Parts, partEntry{part.Number(), formatTime(part.Modified), `"` + part.GetEtag() + `"`, part.GetBytes()})
		out.NextMarker = part.Number()
	}
	c.reply(http.StatusOK, out)
	return nil
}

type uploadsBody struct {
	XMLName      xml.Name      `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListMultipartUploadsResult"`
	Bucket       string        `xml:"Bucket"`
	KeyMarker    string        `xml:"KeyMarker"`
	IDMarker     string        `xml:"UploadIdMarker"`
	NextKey      string        `xml:"NextKeyMarker,omitempty"`
	NextID       string        `xml:"NextUploadIdMarker,omitempty"`
	Prefix       string        `xml:"Prefix"`
	EncodingType string        `xml:"EncodingType,omitempty"`
	MaxUploads   int           `xml:"MaxUploads"`
	IsTruncated  bool          `xml:"IsTruncated"`
	Uploads      []uploadEntry `xml:"Upload"`
}

type uploadEntry struct {
	Key          string `xml:"Key"`
	UploadID     string `xml:"UploadId"`
	Initiated    string `xml:"Initiated"`
	StorageClass string `xml:"StorageClass"`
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
	key, id := c.param("key-marker"), c.param("upload-id-marker")
	out := uploadsBody{
		Bucket: c.at.Name, KeyMarker: encode(key), IDMarker: id, Prefix: encode(c.param("prefix")), EncodingType: kind, MaxUploads: limit,
	}
	for _, u := range all {
		if u.GetKey() < key || u.GetKey() == key && u.ID <= id || key != "" && id == "" && u.GetKey() == key {
			continue
		}
		if len(out.Uploads) == limit {
			out.IsTruncated = true
			break
		}
		out.Uploads = append(out.Uploads, uploadEntry{encode(u.GetKey()), u.ID, formatTime(u.Started), "STANDARD"})
		out.NextKey, out.NextID = encode(u.GetKey()), u.ID
	}
	c.reply(http.StatusOK, out)
	return nil
}
