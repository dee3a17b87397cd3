package schema

import (
	"mime"
	"strings"
)

// ContentType returns the content type that makes a function read a validated body as JSON in
// UTF-8. It also reports whether the sender's label, which may be empty, agrees with that.
//
// The result has no parameters, because some parsers search the whole label for their keyword.
func ContentType(label string) (contentType string, agrees bool) {
	const plain = "application/json"
	if label == "" || label == plain {
		return plain, true
	}
	media, parameters, err := mime.ParseMediaType(label)
	isJSON := media == plain || strings.HasPrefix(media, "application/") && strings.HasSuffix(media, "+json")
	likeForm := strings.Contains(media, "urlencoded") || strings.Contains(media, "multipart")
	if err != nil || !isJSON || likeForm {
		return plain, false
	}
	charset := strings.ToLower(parameters["charset"])
	return media, charset == "" || charset == "utf-8" || charset == "utf8"
}
