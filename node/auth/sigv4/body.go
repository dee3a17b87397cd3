package sigv4

import (
	"bufio"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"net/http"
	"strconv"
	"strings"
)

const (
	// maxChunkLine limits the length of a chunk header or trailer.
	maxChunkLine = 4 << 10
	// maxTrailers limits the number of trailers.
	maxTrailers = 16
	// emptySum is the SHA-256 of the empty string.
	emptySum = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
)

// Body reads the payload of an S3 request. It removes the chunk framing and verifies
// any signatures. Callers must not trust the data until Read has returned [io.EOF].
type Body struct {
	// Trailer holds the trailing headers once the payload has been read.
	Trailer http.Header

	read func(p []byte) (int, error)
	err  error
}

// Read implements [io.Reader]. It returns an [*Error] if the payload does not match its
// signature.
func (b *Body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.read(p)
	b.err = err
	return n, err
}

// Body returns the request's payload. Call it after [Claim.VerifyHead] succeeds.
func (c *Claim) Body(day Key) *Body {
	b := &Body{Trailer: http.Header{}}
	switch c.declared {
	case unsignedPayload:
		b.read = c.r.Body.Read
	case signedChunks, signedTrailers, unsignedTrailers:
		b.read = c.chunks(b, day).Read
	default:
		b.read = (&hashReader{claim: c, sum: sha256.New()}).Read
	}
	return b
}

// UnsignedBody returns the payload of a request that was authenticated by other means.
// It ignores chunk signatures.
func UnsignedBody(r *http.Request) *Body {
	c := &Claim{r: r, declared: unsignedPayload}
	if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		c.declared = unsignedTrailers
	}
	return c.Body(Key{})
}

// hashReader checks the body against the signed hash.
type hashReader struct {
	claim *Claim
	sum   hash.Hash
}

func (h *hashReader) Read(p []byte) (int, error) {
	n, err := h.claim.r.Body.Read(p)
	h.sum.Write(p[:n])
	if errors.Is(err, io.EOF) && !strings.EqualFold(hex.EncodeToString(h.sum.Sum(nil)), h.claim.declared) {
		return n, &Error{Code: ContentMismatch, Message: "The provided 'x-amz-content-sha256' header does not match what was computed."}
	}
	return n, err
}

// chunkReader decodes a body of the form SIZE[;chunk-signature=…] CRLF DATA CRLF,
// terminated by an empty chunk and trailers.
type chunkReader struct {
	body    *Body
	in      *bufio.Reader
	claim   *Claim
	key     Key    // signing key; unused for unsigned chunks
	last    string // previous signature, in hex
	claimed string // signature of the current chunk
	sum     hash.Hash
	left    int64 // unread bytes of the current chunk
	total   int64
	want    int64 // declared payload length, or -1
	begun   bool
}

func (c *Claim) chunks(b *Body, day Key) *chunkReader {
	k := &chunkReader{
		body: b, in: bufio.NewReaderSize(c.r.Body, maxChunkLine), claim: c, key: c.signingKey(day),
		last: hex.EncodeToString(c.signature[:]), sum: sha256.New(), want: -1,
	}
	if n, err := strconv.ParseInt(c.r.Header.Get("X-Amz-Decoded-Content-Length"), 10, 64); err == nil && n >= 0 {
		k.want = n
	}
	return k
}

func (k *chunkReader) signed() bool { return k.claim.declared != unsignedTrailers }

func (k *chunkReader) Read(p []byte) (int, error) {
	if k.left == 0 {
		if err := k.next(); err != nil {
			return 0, err
		}
	}
	n, err := k.in.Read(p[:min(int64(len(p)), k.left)])
	k.left -= int64(n)
	k.total += int64(n)
	if k.signed() {
		k.sum.Write(p[:n])
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// next verifies the current chunk and starts the next. After the last chunk it checks
// the trailers and the length, and returns io.EOF.
func (k *chunkReader) next() error {
	if k.begun {
		if err := k.line(func(text string) bool { return text == "" }); err != nil {
			return err
		}
		if err := k.compare(); err != nil {
			return err
		}
	}
	k.begun = true
	if err := k.line(k.head); err != nil {
		return err
	}
	if k.left > 0 {
		return nil
	}
	if err := k.compare(); err != nil {
		return err
	}
	if err := k.trailers(); err != nil {
		return err
	}
	if k.want >= 0 && k.total != k.want {
		return &Error{Code: IncompleteBody, Message: "You did not provide the number of bytes specified by x-amz-decoded-content-length."}
	}
	return io.EOF
}

// line reads one line and passes it to parse.
func (k *chunkReader) line(parse func(text string) bool) error {
	raw, err := k.in.ReadSlice('\n')
	switch {
	case errors.Is(err, io.EOF):
		return io.ErrUnexpectedEOF
	case err != nil && !errors.Is(err, bufio.ErrBufferFull):
		return err
	case err != nil || !parse(strings.TrimSuffix(strings.TrimSuffix(string(raw), "\n"), "\r")):
		return &Error{Code: IncompleteBody, Message: "The body does not match the encoding declared in x-amz-content-sha256: its chunks are malformed."}
	}
	return nil
}

// head parses a chunk header.
func (k *chunkReader) head(text string) bool {
	size, extension, _ := strings.Cut(text, ";")
	n, err := strconv.ParseUint(size, 16, 62)
	if err != nil {
		return false
	}
	k.left = int64(n)
	k.sum.Reset()
	signature, ok := strings.CutPrefix(extension, "chunk-signature=")
	k.claimed = signature
	return ok || !k.signed()
}

// compare checks the signature of the chunk that was read.
func (k *chunkReader) compare() error {
	if !k.signed() {
		return nil
	}
	return k.verify("AWS4-HMAC-SHA256-PAYLOAD", emptySum+"\n"+hex.EncodeToString(k.sum.Sum(nil)))
}

// verify checks the claimed signature. Each signature is chained to the previous one.
func (k *chunkReader) verify(kind, content string) error {
	want := mac(k.key[:], strings.Join([]string{kind, k.claim.timestamp, k.claim.scope(), k.last, content}, "\n"))
	k.last = hex.EncodeToString(want[:])
	if subtle.ConstantTimeCompare([]byte(k.last), []byte(k.claimed)) != 1 {
		return invalid("The signature of a chunk or of the trailers does not match the payload.")
	}
	return nil
}

// trailers reads the trailing headers up to an empty line or EOF.
func (k *chunkReader) trailers() error {
	canonical := sha256.New()
	for range maxTrailers {
		if _, err := k.in.Peek(1); errors.Is(err, io.EOF) {
			return k.verifyTrailers(canonical)
		}
		end := false
		err := k.line(func(text string) bool {
			name, value, ok := strings.Cut(text, ":")
			name = strings.ToLower(strings.TrimSpace(name))
			value = strings.TrimSpace(value)
			switch {
			case text == "":
				end = true
			case name == "x-amz-trailer-signature":
				k.claimed = value
			case !ok || !isHeaderName(name):
				return false
			default:
				canonical.Write([]byte(name + ":" + value + "\n"))
				k.body.Trailer.Add(name, value)
			}
			return true
		})
		if err != nil {
			return err
		}
		if end {
			return k.verifyTrailers(canonical)
		}
	}
	return &Error{Code: IncompleteBody, Message: "There are too many trailers."}
}

// verifyTrailers checks the signature of the trailers.
func (k *chunkReader) verifyTrailers(canonical hash.Hash) error {
	if k.claim.declared != signedTrailers {
		return nil
	}
	return k.verify("AWS4-HMAC-SHA256-TRAILER", hex.EncodeToString(canonical.Sum(nil)))
}

// signingKey derives the request's signing key from the day key.
func (c *Claim) signingKey(day Key) Key {
	key := day
	for _, part := range []string{c.region, c.service, terminator} {
		key = mac(key[:], part)
	}
	return key
}
