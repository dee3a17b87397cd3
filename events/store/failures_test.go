package store

import (
	"fmt"
	"testing"

	"github.com/covey-dev/covey/events/eventspb"
)

func TestFailedResultsAreFoundBeforeAndAfterTheFileIsReopened(t *testing.T) {
	t.Parallel()
	const results = "result/app/"
	l := newFixture(t)
	put := func(id, group, status string) {
		value := fmt.Appendf(nil, `{"function":"f","status":%q,"error":{"status":"failed"}}`, status)
		l.do(&eventspb.Txn{Puts: []*eventspb.Put{{Keyspace: results, Key: id, Group: group, Value: value}}})
	}
	expect := func(group, after, want string) {
		t.Helper()
		page, err := l.Range(&eventspb.RangeRequest{Keyspace: results, Failed: true, Group: group, After: after, Max: 10})
		got := ""
		for _, item := range page.GetItems() {
			got += item.GetKey()
		}
		if err != nil || got != want {
			t.Errorf("in the group %q after %q: got %q, %v; want %q", group, after, got, err, want)
		}
	}
	put("a", "acme", "failed")
	put("b", "acme", "succeeded")
	put("c", "", "failed")
	put("d", "bolt", "failed")
	expect("", "", "acd")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	reopened, err := Open(l.Path())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = reopened.Close() })
	l.Store = reopened
	put("c", "", "succeeded") // after a redrive
	put("e", "acme", "failed")
	expect("", "", "ade")
	expect("", "a", "de")
	expect("acme", "", "ae")
	expect("nobody", "", "")
	l.do(&eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: results, Key: "a"}}})
	expect("", "", "de")
}
