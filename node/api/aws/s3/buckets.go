package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"io"
	"net/http"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/internal/arn"
	"github.com/covey-dev/covey/internal/budget"
	"github.com/covey-dev/covey/internal/permission"
	"github.com/covey-dev/covey/node/auth"
)

// maxDocument limits XML request bodies. It fits a thousand long keys.
const maxDocument = 4 << 20

// maxSetting limits the documents that hold tags or CORS rules.
const maxSetting = 64 << 10

type bucketsBody struct {
	XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListAllMyBucketsResult"`
	Owner   owner
	Buckets []bucketEntry `xml:"Buckets>Bucket"`
}

type owner struct {
	ID          string
	DisplayName string
}

type bucketEntry struct {
	Name         string
	CreationDate string
}

func (c *call) owner() owner { return owner{ID: arn.Account, DisplayName: c.at.App} }

// resolve adds its incarnation to the name of a bucket.
func (c *call) resolve(b *bucket.Bucket) error {
	found, err := c.cfg.Buckets.Find(c.ctx(), b.App, b.Name)
	if err != nil {
		return err
	}
	if found == nil {
		return errNoBucket
	}
	*b = *found
	return nil
}

func (c *call) listBuckets() error {
	out := bucketsBody{Owner: c.owner()}
	for _, b := range c.cfg.Buckets.List(c.at.App) {
		if c.principal.Lists("bucket", c.at.App, b.Name) {
			out.Buckets = append(out.Buckets, bucketEntry{Name: b.Name, CreationDate: formatTime(b.Created)})
		}
	}
	return c.reply(http.StatusOK, out)
}

// createBucket creates a bucket and ignores the location constraint in the body.
func (c *call) createBucket() error {
	if _, err := io.Copy(io.Discard, io.LimitReader(c.body, maxDocument)); err != nil {
		return err
	}
	if err := c.cfg.Buckets.Create(c.ctx(), c.at.App, c.at.Name); err != nil {
		return err
	}
	c.w.Header().Set("Location", "/"+c.at.Name)
	return c.empty(http.StatusOK)
}

func (c *call) headBucket() error {
	c.w.Header().Set("X-Amz-Bucket-Region", arn.Region) // an empty location constraint implies it
	return c.empty(http.StatusOK)
}

func (c *call) deleteBucket() error {
	// The leader drops the unfinished uploads and the change records; see trigger.Syncer.
	remove := func(ctx context.Context) error { return c.cfg.Buckets.Delete(ctx, c.at) }
	if err := c.cfg.Objects.RemoveIfEmpty(c.ctx(), c.at, remove); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

// document reads, verifies and then decodes an XML request body.
func (c *call) document(into any, limit int64) error {
	check, err := c.checksums(c.body)
	if err != nil {
		return err
	}
	raw, err := budget.ReadAll(c.ctx(), io.LimitReader(check, limit+1))
	if err != nil {
		return err
	}
	if int64(len(raw)) > limit {
		return errXML
	}
	if err := check.verify(nil); err != nil {
		return err
	}
	return c.decodeXML(raw, into)
}

// maxMarkup limits a document's tags and attributes. A list of 10,000 parts has 80,000 tags.
const maxMarkup = 120_000

// decodeXML reserves memory for a document's tags and attributes, which take far more than their text.
func (c *call) decodeXML(raw []byte, into any) error {
	markup := int64(bytes.Count(raw, []byte("<")) + bytes.Count(raw, []byte("=")))
	if markup > maxMarkup {
		return errXML
	}
	if err := budget.From(c.ctx()).Take(192 * markup); err != nil {
		return err
	}
	if xml.Unmarshal(raw, into) != nil {
		return errXML
	}
	return nil
}

type deleteBody struct {
	Quiet   bool
	Objects []struct {
		Key       string
		VersionID string `xml:"VersionId"`
	} `xml:"Object"`
}

type deletedBody struct {
	XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ DeleteResult"`
	Deleted []deletedKey
	Errors  []keyError `xml:"Error"`
}

type deletedKey struct {
	Key string
}

type keyError struct {
	Key     string
	Code    string
	Message string
}

// maxDeletes is the maximum number of objects in a DeleteObjects request.
const maxDeletes = 1000

func (c *call) deleteObjects() error {
	var in deleteBody
	if err := c.document(&in, maxDocument); err != nil {
		return err
	}
	if len(in.Objects) == 0 || len(in.Objects) > maxDeletes {
		return errXML
	}
	var out deletedBody
	keys := make([]string, 0, len(in.Objects))
	for _, o := range in.Objects {
		if o.VersionID != "" && o.VersionID != "null" {
			out.Errors = append(out.Errors, keyError{o.Key, "NotImplemented", "Object versions are not supported."})
			continue
		}
		if err := c.may(auth.Invoke, permission.Delete, c.at.Name, o.Key); err != nil {
			out.Errors = append(out.Errors, keyError{o.Key, "AccessDenied", err.Error()})
			continue
		}
		keys = append(keys, o.Key)
	}
	if err := c.cfg.Objects.Delete(c.ctx(), c.at, keys...); err != nil {
		return err
	}
	if !in.Quiet {
		for _, key := range keys {
			out.Deleted = append(out.Deleted, deletedKey{key})
		}
	}
	return c.reply(http.StatusOK, out)
}

func (c *call) deleteObject() error {
	condition, err := c.condition()
	if err != nil {
		return err
	}
	if condition == nil {
		err = c.cfg.Objects.Delete(c.ctx(), c.at, c.key)
	} else {
		err = c.cfg.Objects.Remove(c.ctx(), c.at, c.key, condition)
	}
	if err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
