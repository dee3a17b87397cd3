package store

import (
	"crypto/md5"
	"fmt"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func keyOrders() map[string]func(int) string {
	return map[string]func(int) string{
		"ascending":  func(n int) string { return fmt.Sprintf("%032d", n) },
		"descending": func(n int) string { return fmt.Sprintf("%032d", 1<<30-n) },
		"random":     func(n int) string { return fmt.Sprintf("%x", md5.Sum(fmt.Append(nil, n))) },
	}
}

// amplification stores about total bytes of items, and returns the bytes of pages for each. It commits
// often, so that a commit adds few items to a page, as in a large store.
func amplification(t testing.TB, key func(int) string, size, total int) float64 {
	f := newFixture(t)
	f.file.NoSync = true
	count := total / size
	for n := range count {
		f.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: "t", Key: key(n), Value: make([]byte, size)}}})
		if n%50 == 49 {
			if err := f.Sync(); err != nil {
				t.Fatal(err)
			}
		}
	}
	return float64(f.Size()) / float64(count*(size+len(key(0))))
}

func TestItemsTakeAboutTwiceTheirSize(t *testing.T) {
	t.Parallel()
	for order, key := range keyOrders() {
		for _, size := range []int{300, 1000, 3000} {
			if got := amplification(t, key, size, 3_000_000); got > 2.3 {
				t.Errorf("%s keys with %d bytes take %.1f times their size", order, size, got)
			}
		}
	}
}
