package s3

import (
	"crypto/md5"  //nolint:gosec // a checksum required by the protocol, not a security measure
	"crypto/sha1" //nolint:gosec // likewise
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/xml"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"math/big"
	"math/bits"
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// checksumPrefix starts the names of checksum headers and trailers.
const checksumPrefix = "X-Amz-Checksum-"

// nvme is the CRC-64/NVME polynomial in the reversed form that hash/crc64 expects.
const nvme = 0x9a6c9329ac4bc9b5

// newChecksum returns the hash for an S3 algorithm name, or nil if it is unknown.
func newChecksum(algorithm string) hash.Hash {
	switch algorithm {
	case "crc32":
		return crc32.NewIEEE()
	case "crc32c":
		return crc32.New(crc32.MakeTable(crc32.Castagnoli))
	case "crc64nvme":
		return crc64.New(crc64.MakeTable(nvme))
	case "sha1":
		return sha1.New() //nolint:gosec // see above
	case "sha256":
		return sha256.New()
	}
	return nil
}

// checksumReader hashes a body as it is read, for comparison with the client's
// checksums.
type checksumReader struct {
	io.Reader
	body *sigv4.Body
	// md5 and sum are nil if the client sent none.
	md5, sum hash.Hash
	wantMD5  string
	// name is the algorithm. want is empty if the checksum arrives in a trailer.
	name, want string
}

// checksums prepares to check a body against Content-MD5 and one x-amz-checksum-…, given
// as a header or announced as a trailer.
func (c *call) checksums(body *sigv4.Body) (*checksumReader, error) {
	k := &checksumReader{Reader: body, body: body, wantMD5: c.r.Header.Get("Content-Md5")}
	var into []io.Writer
	if k.wantMD5 != "" {
		k.md5 = md5.New() //nolint:gosec // see above
		into = append(into, k.md5)
	}
	for name, values := range c.r.Header {
		if algorithm, ok := strings.CutPrefix(name, checksumPrefix); ok && newChecksum(strings.ToLower(algorithm)) != nil {
			if k.name != "" {
				return nil, refuse(http.StatusBadRequest, "InvalidRequest", "Expecting a single x-amz-checksum- header. Multiple checksum types are not allowed.")
			}
			k.name = strings.ToLower(algorithm)
			k.want = values[0]
		}
	}
	if trailer := c.r.Header.Get("X-Amz-Trailer"); k.name == "" && trailer != "" {
		k.name, _ = strings.CutPrefix(strings.ToLower(trailer), strings.ToLower(checksumPrefix))
		if newChecksum(k.name) == nil {
			return nil, refuse(http.StatusBadRequest, "InvalidRequest", "The value specified in the x-amz-trailer header is not supported")
		}
	}
	if k.name != "" {
		k.sum = newChecksum(k.name)
		into = append(into, k.sum)
	}
	if len(into) > 0 {
		k.Reader = io.TeeReader(body, io.MultiWriter(into...))
	}
	return k, nil
}

// verify compares the checksums after the body has been read. If o is not nil, it
// records the checksum there.
func (k *checksumReader) verify(o *eventspb.Object) error {
	if k.md5 != nil && base64.StdEncoding.EncodeToString(k.md5.Sum(nil)) != k.wantMD5 {
		return errDigest
	}
	if k.sum == nil {
		return nil
	}
	want := k.want
	got := base64.StdEncoding.EncodeToString(k.sum.Sum(nil))
	if want == "" {
		want = k.body.Trailer.Get(checksumPrefix + k.name)
	}
	if want != got {
		return errDigest
	}
	if o != nil {
		o.ChecksumAlgorithm = k.name
		o.Checksum = got
	}
	return nil
}

// checksumElement is an XML element such as ChecksumCRC32.
type checksumElement struct {
	XMLName xml.Name
	Value   string `xml:",chardata"`
}

// checksumOf returns the element for an object's checksum, or nil.
func checksumOf(o *bucket.Object) *checksumElement {
	if o.GetChecksum() == "" {
		return nil
	}
	return &checksumElement{xml.Name{Local: "Checksum" + strings.ToUpper(o.GetChecksumAlgorithm())}, o.GetChecksum()}
}

func checksumType(o *bucket.Object) string {
	switch {
	case o.GetChecksum() == "":
		return ""
	case strings.Contains(o.GetChecksum(), "-"):
		return "COMPOSITE"
	}
	return "FULL_OBJECT"
}

// polynomial returns the reversed polynomial of a CRC, or 0 for another algorithm.
func polynomial(algorithm string) uint64 {
	return map[string]uint64{"crc32": crc32.IEEE, "crc32c": crc32.Castagnoli, "crc64nvme": nvme}[algorithm]
}

// combineChecksums derives an object's checksum from those of its parts: the CRC of all data
// if full is set, or else a checksum of checksums. It returns "" if a part lacks one.
func combineChecksums(algorithm string, full bool, parts []*bucket.Object) string {
	composite := newChecksum(algorithm)
	crc := uint64(0)
	for _, part := range parts {
		if composite == nil || part.GetChecksumAlgorithm() != algorithm {
			return ""
		}
		sum, _ := base64.StdEncoding.DecodeString(part.GetChecksum()) // we encoded it
		composite.Write(sum)
		if full {
			crc = shiftCRC(crc, polynomial(algorithm), part.GetBytes()) ^ new(big.Int).SetBytes(sum).Uint64()
		}
	}
	if full {
		return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint64(nil, crc)[8-composite.Size():])
	}
	return base64.StdEncoding.EncodeToString(composite.Sum(nil)) + "-" + strconv.Itoa(len(parts))
}

// shiftCRC multiplies crc by x^(8n) modulo poly. The result is what some data contributes to
// a CRC when n more bytes follow it.
func shiftCRC(crc, poly uint64, n int64) uint64 {
	one := uint64(1) << (bits.Len64(poly) - 1) // the bits are reversed
	multiply := func(a, b uint64) (product uint64) {
		for bit := one; bit != 0; bit >>= 1 {
			if a&bit != 0 {
				product ^= b
			}
			b = b>>1 ^ poly*(b&1)
		}
		return product
	}
	for power := one >> 8; n > 0; n, power = n>>1, multiply(power, power) {
		if n&1 != 0 {
			crc = multiply(crc, power)
		}
	}
	return crc
}
