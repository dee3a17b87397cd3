package s3

import (
	"encoding/xml"
	"net/http"
	"strconv"
	"strings"
)

type attributesBody struct {
	XMLName      xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ GetObjectAttributesResponse"`
	ETag         string   `xml:",omitempty"`
	Checksum     *checksumBody
	ObjectParts  *struct{ PartsCount string }
	StorageClass string `xml:",omitempty"`
	ObjectSize   string `xml:",omitempty"`
}

type checksumBody struct {
	Value        *checksumElement
	ChecksumType string
}

// getAttributes serves GetObjectAttributes. It counts an object's parts but does not list them,
// as S3 does for an upload without checksums.
func (c *call) getAttributes() error {
	o, err := c.cfg.Objects.Get(c.ctx(), c.at, c.key)
	if err != nil {
		return err
	}
	var out attributesBody
	for name := range strings.SplitSeq(strings.Join(c.r.Header.Values("X-Amz-Object-Attributes"), ","), ",") {
		switch strings.TrimSpace(name) {
		case "ETag":
			out.ETag = o.GetEtag()
		case "Checksum":
			if sum := checksumOf(o); sum != nil {
				sum.Value, _, _ = strings.Cut(sum.Value, "-") // this operation omits the number of parts
				out.Checksum = &checksumBody{sum, checksumType(o)}
			}
		case "ObjectParts":
			if _, count, multipart := strings.Cut(o.GetEtag(), "-"); multipart {
				out.ObjectParts = &struct{ PartsCount string }{count}
			}
		case "StorageClass":
			out.StorageClass = "STANDARD"
		case "ObjectSize":
			out.ObjectSize = strconv.FormatInt(o.GetBytes(), 10)
		default:
			return invalidArgument("x-amz-object-attributes must list ETag, Checksum, ObjectParts, StorageClass or ObjectSize")
		}
	}
	c.w.Header().Set("Last-Modified", o.Modified.UTC().Format(http.TimeFormat))
	return c.reply(http.StatusOK, out)
}
