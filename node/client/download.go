package client

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/covey-dev/covey/node/client/wire"
)

// download copies a response's body to w, and compares it with the length and the digest that the
// node has announced, if any. A proxy can make a body that was cut look complete.
func download(w io.Writer, resp *http.Response) (int64, error) {
	sum := sha256.New()
	digest := resp.Header.Get(wire.HeaderDigest)
	if digest != "" {
		w = io.MultiWriter(w, sum)
	}
	n, err := io.Copy(w, resp.Body)
	if err != nil {
		return n, err
	}
	if err := checkLength(resp, n); err != nil {
		return n, err
	}
	if digest != "" && digest != fmt.Sprintf("sha256:%x", sum.Sum(nil)) {
		return n, fmt.Errorf("the %d bytes that arrived do not match their digest; try again", n)
	}
	return n, nil
}

// checkLength compares the n bytes of a body with the length that the node has announced, if any.
func checkLength(resp *http.Response, n int64) error {
	length := resp.Header.Get(wire.HeaderLength)
	if length == "" || length == strconv.FormatInt(n, 10) {
		return nil
	}
	return fmt.Errorf("%w: %d of %.20s bytes arrived", io.ErrUnexpectedEOF, n, length)
}
