package sigv4_test

import (
	"testing"

	"github.com/covey-dev/covey/node/auth/sigv4"
)

// BenchmarkVerify verifies a real client's request, excluding the key lookup.
func BenchmarkVerify(b *testing.B) {
	g := readGolden(b)
	for _, c := range g.Cases {
		switch c.Name {
		case "plain", "all headers", "presigned", "large body":
		default:
			continue
		}
		b.Run(c.Name, func(b *testing.B) {
			r, body, now := request(b, c.Head), c.body(), c.signed(b)
			day := sigv4.DayKey(g.Secret, now.UTC().Format("20060102"))
			b.SetBytes(int64(len(body)))
			b.ReportAllocs()
			for b.Loop() {
				claim, err := sigv4.Parse(r, "lambda", now)
				if err == nil {
					err = claim.VerifyBody(day, body)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
