package s3

import (
	"encoding/xml"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

// metadataPrefix starts the names of user metadata headers.
const metadataPrefix = "X-Amz-Meta-"

// storedHeaders lists the headers that are stored with an object and returned on reads.
func storedHeaders() []string {
	return []string{"Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires"}
}

// objectMetadata extracts the headers and user metadata to store with an object.
func objectMetadata(h http.Header) (headers, metadata map[string]string) {
	headers = map[string]string{}
	metadata = map[string]string{}
	for _, name := range storedHeaders() {
		value := h.Get(name)
		if name == "Content-Encoding" {
			value = contentEncoding(value)
		}
		if value != "" {
			headers[name] = value
		}
	}
	for name, values := range h {
		if note, ok := strings.CutPrefix(name, metadataPrefix); ok {
			metadata[strings.ToLower(note)] = strings.Join(values, ",")
		}
	}
	return headers, metadata
}

// contentEncoding removes aws-chunked, which applies only to the upload.
func contentEncoding(value string) string {
	var kept []string
	for one := range strings.SplitSeq(value, ",") {
		one = strings.TrimSpace(one)
		if one != "aws-chunked" && one != "" {
			kept = append(kept, one)
		}
	}
	return strings.Join(kept, ",")
}

func (c *call) putObject() error {
	condition, err := c.condition()
	if err != nil {
		return err
	}
	body, err := c.checksums(c.body)
	if err != nil {
		return err
	}
	w := bucket.WriteOptions{If: condition, Check: body.verify}
	w.Headers, w.Metadata = objectMetadata(c.r.Header)
	if w.Tags, err = c.headerTags(); err != nil {
		return err
	}
	o, err := c.cfg.Objects.Put(c.ctx(), c.at, c.key, body, w)
	if err != nil {
		return err
	}
	c.setChecksumHeaders(o)
	return c.empty(http.StatusOK)
}

// setChecksumHeaders reports the ETag and checksum of a written object.
func (c *call) setChecksumHeaders(o *bucket.Object) {
	c.w.Header().Set("ETag", `"`+o.GetEtag()+`"`)
	if o.GetChecksum() != "" {
		c.w.Header().Set(checksumPrefix+o.GetChecksumAlgorithm(), o.GetChecksum())
		c.w.Header().Set("X-Amz-Checksum-Type", checksumType(o))
	}
}

// source looks up the copy source, given as BUCKET/KEY in the same app.
func (c *call) source() (*bucket.Object, error) {
	path, query, _ := strings.Cut(c.r.Header.Get("X-Amz-Copy-Source"), "?")
	path, err := url.PathUnescape(strings.TrimPrefix(path, "/"))
	name, key, ok := strings.Cut(path, "/")
	versioned := query != "" && query != "versionId=null"
	if err != nil || !ok || versioned {
		return nil, invalidArgument("Copy Source must mention the source bucket and key: sourcebucket/sourcekey")
	}
	if err := c.may(auth.Read, permission.Get, name, key); err != nil {
		return nil, err
	}
	from := bucket.Bucket{App: c.at.App, Name: name}
	if err := c.resolve(&from); err != nil {
		return nil, err
	}
	o, err := c.cfg.Objects.Get(c.ctx(), from, key)
	if err != nil {
		return nil, err
	}
	return o, copyCondition(c.r.Header, o)
}

type copyBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ CopyObjectResult"`
	LastModified string
	ETag         string
}

func (c *call) copyObject() error {
	o, err := c.source()
	if err != nil {
		return err
	}
	condition, err := c.condition()
	if err != nil {
		return err
	}
	w := bucket.WriteOptions{Headers: o.GetHeaders(), Metadata: o.GetMetadata(), Tags: o.GetTags(), If: condition}
	if c.r.Header.Get("X-Amz-Tagging-Directive") == "REPLACE" {
		if w.Tags, err = c.headerTags(); err != nil {
			return err
		}
	}
	switch directive := c.r.Header.Get("X-Amz-Metadata-Directive"); directive {
	case "", "COPY":
		changes := c.r.Header.Get("X-Amz-Storage-Class")+c.r.Header.Get("X-Amz-Server-Side-Encryption") != "" || !maps.Equal(w.Tags, o.GetTags())
		if o.In(c.at) && o.Key == c.key && !changes {
			return refuse(http.StatusBadRequest, "InvalidRequest", "This copy request is illegal because it copies an object to itself without changing it.")
		}
	case "REPLACE":
		w.Headers, w.Metadata = objectMetadata(c.r.Header)
	default:
		return invalidArgument("Unknown metadata directive.")
	}
	done, err := c.cfg.Objects.Copy(c.ctx(), o, c.at, c.key, &w)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, copyBody{LastModified: formatTime(done.Modified), ETag: `"` + done.GetEtag() + `"`})
}
