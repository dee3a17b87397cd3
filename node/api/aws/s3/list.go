package s3

import (
	"encoding/base64"
	"encoding/xml"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/covey-dev/covey/events/bucket"
)

// listBody is the response of ListObjects and ListObjectsV2.
type listBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListBucketResult"`
	Name         string
	Prefix       string
	Delimiter    string `xml:"Delimiter,omitempty"`
	MaxKeys      int
	EncodingType string `xml:"EncodingType,omitempty"`
	IsTruncated  bool
	Contents     []entry
	Prefixes     []prefixBody `xml:"CommonPrefixes"`

	// Version 1.
	Marker     *string
	NextMarker string `xml:"NextMarker,omitempty"`
	// Version 2.
	KeyCount   *int
	StartAfter string `xml:"StartAfter,omitempty"`
	Token      string `xml:"ContinuationToken,omitempty"`
	NextToken  string `xml:"NextContinuationToken,omitempty"`
}

type entry struct {
	Key          string
	LastModified string
	ETag         string
	Size         int64
	Owner        *owner
	StorageClass string
}

type prefixBody struct {
	Prefix string
}

// encoder returns the requested key encoding: none, or URL encoding, which is always
// safe in XML.
func (c *call) encoder() (encode func(string) string, kind string, err error) {
	switch c.param("encoding-type") {
	case "":
		return func(s string) string { return s }, "", nil
	case "url":
		return func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "%2F", "/") }, "url", nil
	}
	return nil, "", invalidArgument("Invalid Encoding Method specified in Request")
}

// count parses a paging parameter, which defaults to and is capped at limit.
func (c *call) count(name string, limit int) (int, error) {
	text := c.param(name)
	if text == "" {
		return limit, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, invalidArgument("Argument " + name + " must be an integer between 0 and 2147483647")
	}
	return min(n, limit), nil
}

func (c *call) listObjects() error {
	out, err := c.list()
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, out)
}

func (c *call) list() (*listBody, error) {
	encode, kind, err := c.encoder()
	if err != nil {
		return nil, err
	}
	limit, err := c.count("max-keys", bucket.MaxList)
	if err != nil {
		return nil, err
	}
	req := bucket.ListRequest{Prefix: c.param("prefix"), Delimiter: c.param("delimiter"), Max: limit}
	out := listBody{
		Name: c.at.Name, Prefix: encode(req.Prefix), Delimiter: encode(req.Delimiter), MaxKeys: limit, EncodingType: kind,
	}
	second := c.param("list-type") == "2"
	if second {
		req.After = c.param("start-after")
		out.Token = c.param("continuation-token")
		out.StartAfter = encode(req.After)
		if out.Token != "" {
			after, err := base64.RawURLEncoding.DecodeString(out.Token)
			if err != nil {
				return nil, invalidArgument("The continuation token provided is incorrect")
			}
			req.After = string(after)
		}
	} else {
		req.After = c.param("marker")
		out.Marker = new(encode(req.After))
	}
	if !utf8.ValidString(req.Prefix + req.Delimiter + req.After) {
		return nil, invalidArgument("prefix, delimiter and marker must be UTF-8")
	}
	l, err := c.cfg.Objects.List(c.ctx(), c.at, req)
	if err != nil {
		return nil, err
	}
	out.IsTruncated = l.Next != ""
	if second {
		out.KeyCount = new(len(l.Objects) + len(l.Prefixes))
		out.NextToken = base64.RawURLEncoding.EncodeToString([]byte(l.Next))
	} else if req.Delimiter != "" || c.has("versions") {
		out.NextMarker = encode(l.Next) // without a delimiter the last key is the marker
	}
	var who *owner
	if !second || c.param("fetch-owner") == "true" {
		who = new(c.owner())
	}
	for _, o := range l.Objects {
		out.Contents = append(out.Contents, entry{
			Key: encode(o.Key), LastModified: formatTime(o.Modified), ETag: `"` + o.GetEtag() + `"`, Size: o.GetBytes(),
			Owner: who, StorageClass: "STANDARD",
		})
	}
	for _, p := range l.Prefixes {
		out.Prefixes = append(out.Prefixes, prefixBody{encode(p)})
	}
	return &out, nil
}

type versionsBody struct {
	XMLName                                xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ListVersionsResult"`
	Name, Prefix, KeyMarker                string
	Delimiter, EncodingType, NextKeyMarker string `xml:",omitempty"`
	NextVersion                            string `xml:"NextVersionIdMarker,omitempty"`
	MaxKeys                                int
	IsTruncated                            bool
	Version                                []versionEntry
	CommonPrefixes                         []prefixBody
}

type versionEntry struct {
	entry
	VersionID string `xml:"VersionId"`
	IsLatest  bool
}

// listVersions lists each object as its only version. Tools use it to empty a bucket.
func (c *call) listVersions() error {
	c.query["marker"] = c.query["key-marker"]
	l, err := c.list()
	if err != nil {
		return err
	}
	out := versionsBody{
		Name: l.Name, Prefix: l.Prefix, KeyMarker: *l.Marker, Delimiter: l.Delimiter, EncodingType: l.EncodingType,
		NextKeyMarker: l.NextMarker, MaxKeys: l.MaxKeys, IsTruncated: l.IsTruncated, CommonPrefixes: l.Prefixes,
	}
	if l.IsTruncated {
		out.NextVersion = "null"
	}
	for _, e := range l.Contents {
		out.Version = append(out.Version, versionEntry{e, "null", true})
	}
	return c.reply(http.StatusOK, out)
}
