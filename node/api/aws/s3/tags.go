package s3

import (
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"unicode/utf8"
)

// S3's limits on the tags of an object. Lengths are in characters.
const maxTags, maxTagKey, maxTagValue = 10, 128, 256

type tagging struct {
	XMLName xml.Name `xml:"Tagging"`
	TagSet  struct{ Tag []tag }
}

type tag struct{ Key, Value string }

// tagMap validates a list of tags.
func tagMap(list []tag) (map[string]string, error) {
	tags := map[string]string{}
	for _, t := range list {
		_, duplicate := tags[t.Key]
		tooLong := utf8.RuneCountInString(t.Key) > maxTagKey || utf8.RuneCountInString(t.Value) > maxTagValue
		malformed := t.Key == "" || tooLong || !utf8.ValidString(t.Key+" "+t.Value)
		if duplicate || malformed || len(list) > maxTags {
			return nil, refuse(http.StatusBadRequest, "InvalidTag", fmt.Sprintf(
				"An object may have %d tags, with distinct keys of 1 to %d characters and values of up to %d.", maxTags, maxTagKey, maxTagValue))
		}
		tags[t.Key] = t.Value
	}
	return tags, nil
}

// headerTags returns the tags for a new object.
func (c *call) headerTags() (map[string]string, error) {
	query, err := url.ParseQuery(c.r.Header.Get("X-Amz-Tagging"))
	if err != nil {
		return nil, invalidArgument("x-amz-tagging must be encoded like a URL's query")
	}
	var list []tag
	for key, values := range query {
		for _, value := range values {
			list = append(list, tag{key, value})
		}
	}
	return tagMap(list)
}

func (c *call) getTags() error {
	o, err := c.cfg.Objects.Get(c.ctx(), c.at, c.key)
	if err != nil {
		return err
	}
	var out tagging
	for _, key := range slices.Sorted(maps.Keys(o.GetTags())) {
		out.TagSet.Tag = append(out.TagSet.Tag, tag{key, o.GetTags()[key]})
	}
	return c.reply(http.StatusOK, out)
}

func (c *call) putTags() error {
	var in tagging
	if err := c.document(&in, maxSetting); err != nil {
		return err
	}
	tags, err := tagMap(in.TagSet.Tag)
	if err != nil {
		return err
	}
	return c.cfg.Objects.SetTags(c.ctx(), c.at, c.key, tags)
}

func (c *call) deleteTags() error {
	if err := c.cfg.Objects.SetTags(c.ctx(), c.at, c.key, nil); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}
