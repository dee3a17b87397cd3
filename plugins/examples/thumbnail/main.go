// Command thumbnail scales a JPEG or PNG image down to a JPEG thumbnail. The payload is
// either the image, with options in the "width", "height" and "quality" attributes, or
// a JSON envelope:
//
//	{"image": "<base64>", "width": 320, "height": 320, "quality": 85}
//
// For an image that is too large for a payload, name its "bucket" and "key" instead.
// The result fits within width × height, keeps the aspect ratio and is never enlarged.
// Exif orientation is applied.
package main

import (
	"context"
	"encoding/json"
	"strconv"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

//go:generate go run ./genphoto testdata/photo.jpg

func main() { covey.Serve(handle) }

// request is the function's input.
type request struct {
	Image   []byte `json:"image"`
	Bucket  string `json:"bucket"`
	Key     string `json:"key"`
	Width   int    `json:"width"`
	Height  int    `json:"height"`
	Quality int    `json:"quality"`
}

// handle returns the thumbnail for one image.
func handle(ctx context.Context, payload []byte) ([]byte, error) {
	r, err := parse(payload, covey.FromContext(ctx).Attributes)
	if err != nil {
		return nil, err
	}
	if r.Bucket != "" {
		object, err := covey.Bucket(r.Bucket).Get(ctx, r.Key)
		if err != nil {
			return nil, err
		}
		r.Image = object.Value
	}
	out, err := thumbnail(r)
	if err != nil {
		return nil, err
	}
	covey.SetContentType(ctx, "image/jpeg")
	return out, nil
}

// parse reads either input format and applies the defaults.
func parse(payload []byte, attributes map[string]string) (request, error) {
	var r request
	if len(payload) > 0 && payload[0] == '{' { // Neither JPEG nor PNG starts with a brace.
		if err := json.Unmarshal(payload, &r); err != nil {
			return request{}, covey.Errorf("InvalidInput", "decode envelope: %v", err)
		}
	} else {
		r.Image = payload
		for name, field := range map[string]*int{"width": &r.Width, "height": &r.Height, "quality": &r.Quality} {
			text, ok := attributes[name]
			if !ok {
				continue
			}
			n, err := strconv.Atoi(text)
			if err != nil {
				return request{}, covey.Errorf("InvalidInput", "%s is %q, want a number", name, text)
			}
			*field = n
		}
	}
	if r.Width == 0 && r.Height == 0 {
		r.Width = 320
		r.Height = 320
	}
	if r.Quality == 0 {
		r.Quality = 85
	}
	badSize := min(r.Width, r.Height) < 0 || max(r.Width, r.Height) > maxSide
	if badSize || r.Quality < 1 || r.Quality > 100 {
		return request{}, covey.Errorf("InvalidInput", "size %d×%d and quality %d are out of range", r.Width, r.Height, r.Quality)
	}
	return r, nil
}
