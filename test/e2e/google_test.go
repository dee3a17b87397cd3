package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// Google's frameworks and Firebase's SDKs run on three nodes, in three languages and both generations.
func TestIntegrationGoogleFunctionsGetWholeEvents(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	modules, wheels := testenv.Dependency(t, "firebase-node"), testenv.Dependency(t, "firebase-wheels")
	offline := []string{
		builtVariable + "=" + filepath.Dir(coveyBin), "GOMODCACHE=" + testenv.Dependency(t, "google-go"), "GOPROXY=off",
		"PIP_NO_INDEX=1", "UV_OFFLINE=1", "PIP_FIND_LINKS=" + wheels, "UV_FIND_LINKS=" + wheels,
	}
	if testnet.Enter(t, offline...) == nil {
		return
	}
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/google")))
	check(t, os.CopyFS(filepath.Join(dir, "node/node_modules"), os.DirFS(modules+"/node_modules")))
	binary := filepath.Join(t.TempDir(), "binary")
	check(t, os.WriteFile(binary, []byte{0xff, 0, 0xfe}, 0o600))
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	on := func(node int, args ...string) string {
		return c.covey(append(args, "--app", "shop", "--data-dir", c.nodes[node].dir)...)
	}
	on(0, "deploy", "--yes", dir)

	const (
		before = `{"a b":null,"age":7,"home":{"city":"Köln","zip":1},"ok":true,"tags":[-1,1.5,"x"]}`
		after  = `{"age":8,"home":{"city":"Bonn","zip":1},"ok":true,"tags":[-1,1.5,"x"]}`
	)
	on(1, "topic", "publish", "news", "--file", binary, "--attribute", "color=brown", "--key", "nest")
	on(2, "object", "copy", binary, "photos:in/a b.png")
	on(0, "object", "delete", "photos:in/a b.png")
	on(1, "item", "put", "users:ann", before)
	on(2, "item", "put", "users:ann", after)
	on(0, "item", "delete", "users:ann")
	on(1, "table", "import", "orders", filepath.Join(dir, "orders.json"))

	const (
		publish, published  = "google.pubsub.topic.publish", "google.cloud.pubsub.topic.v1.messagePublished"
		finalize, object    = "google.storage.object.finalize", "google.cloud.storage.object.v1."
		document1, document = "providers/cloud.firestore/eventTypes/document.", "google.cloud.firestore.document.v1."
		ann                 = "write projects/shop/databases/(default)/documents/users/ann "
	)
	want := []string{
		"go1 " + publish + " ff00febrown",
		"go1 " + finalize + " in/a b.png3",
		"go1 " + document1 + "create 7",
		"go2 " + published + " ff00febrown",
		"go2 " + object + "finalized in/a b.png3",
		"node1 " + publish + " ff00fe brown",
		"node1 " + finalize + " in/a b.png 3",
		"node1 " + document1 + ann + "-",
		"node1 " + document1 + ann + "`a b`,age,home.city",
		"node1 firebase ann null " + before,
		"node1 firebase ann " + before + " " + after,
		"node1 firebase ann " + after + " null",
		"node2 " + published + " ff00fe brown nest",
		"node2 " + object + "finalized photos objects/in/a b.png 3",
		"node2 " + object + "deleted photos objects/in/a b.png 3",
		"node2 " + document + "created ann 7",
		"node2 " + document + "updated ann " + before + " " + after,
		"node2 " + document + "deleted ann 8",
		"python1 " + publish + " ff00fe brown",
		"python1 " + finalize + " in/a b.png 3",
		"python1 " + document1 + "update 8",
		"python2 " + published + " ff00fe brown nest True",
		"python2 " + object + "finalized in/a b.png 3",
		"python2 " + document + "written ann null " + before,
		"python2 " + document + "written ann " + before + " " + after,
		"python2 " + document + "written ann " + after + " null",
		"python2 " + document + `written a%2Fb|3 null {"buyer":"a/b","number":3,"total":5}`,
		"python2 mask `a b` age home.city",
	}
	slices.Sort(want)
	testenv.Within(t, testenv.Timeout, "every function has seen its events", func() error {
		logs := on(0, "logs")
		var got []string
		for _, m := range regexp.MustCompile(`SAW<(.*?)>`).FindAllStringSubmatch(logs, -1) {
			got = append(got, m[1])
		}
		slices.Sort(got)
		if diff := cmp.Diff(want, slices.Compact(got)); diff != "" {
			return fmt.Errorf("%s\n%s", logs, diff)
		}
		return nil
	})
	testenv.Within(t, testenv.Timeout, "an event that reached no function is a dead letter", func() error {
		if out := on(0, "dlq", "list", "lost"); !strings.Contains(out, "404") {
			return errors.New(out)
		}
		return nil
	})
}
