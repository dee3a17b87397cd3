package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"filippo.io/age"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/test/testenv"
)

// A trial restore leaves the servers alone, whatever is deleted there. A real one takes over once it is resumed.
func TestIntegrationRestoredClusterStartsPaused(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	bus, js := startNATS(t)
	db, sql := startPostgres(t)
	sql("ALTER SYSTEM SET wal_level = logical")
	db.restart()
	sql(`ALTER ROLE postgres PASSWORD 'quail'; CREATE TABLE notes (body text PRIMARY KEY); ALTER TABLE notes REPLICA IDENTITY FULL;
		CREATE TABLE more (id int PRIMARY KEY); ALTER TABLE more REPLICA IDENTITY FULL`)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
	if err != nil {
		t.Fatal(err)
	}
	var mu sync.Mutex
	var received string
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		received += string(body)
	}))
	t.Cleanup(hook.Close)
	has := func(text string) bool {
		mu.Lock()
		defer mu.Unlock()
		return strings.Contains(received, text)
	}
	publish := func(text string) {
		if _, err := js.Publish(t.Context(), "orders", fmt.Appendf(nil, `{"order":"%s"}`, text)); err != nil {
			t.Fatal(err)
		}
	}

	original, restored := newCluster(t, 1).nodes[0], newNode(t, "restored")
	o, r := operator{t, original.dir}, operator{t, restored.dir}
	identity, _ := age.GenerateX25519Identity()
	files := folder(t, "password", "quail", "identity", identity.String())
	o.do("secret set GOOD --from-file %s/password", files)
	o.do(approveLoopback)
	releasesKeepPositions(o, bus, files+"/password")
	o.do("connection create db postgres://postgres@%s/postgres?sslmode=disable --password-secret GOOD", db.addr)
	o.do("connection create bus nats+tls://ann@%s --server-ca %s/ca.pem --password-secret GOOD", bus.addr, bus.dir)
	o.do("connection create hook %s", hook.URL)
	o.do("stream create postgres/notes --connection db --tables notes")
	o.do("queue create backed --connection bus")
	o.do("topic create news")
	for name, from := range map[string]string{"notes": "--postgres notes", "orders": "--jetstream bus/ORDERS", "spare": "--jetstream bus/ORDERS", "news": "--topic news"} {
		o.do("trigger create %s connection/hook %s", name, from)
	}
	positions := func() string {
		info, err := stream.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(info.State.Consumers, " ", sql("SELECT count(*), (SELECT string_agg(tablename, ',') FROM pg_publication_tables) FROM pg_replication_slots"))
	}
	testenv.Until(t, "the consumers exist", func() bool { return positions() == "2 1|notes" })
	backup := filepath.Join(files, "backup")
	o.do("backup create %s --recipient %s", backup, identity.Recipient())
	original.stop()
	publish("waiting")

	out, err := run("sh", "-c", `"$@" 2>&1`, "sh", coveyBin, "backup", "restore", backup, "--identity", files+"/identity", "--data-dir", restored.dir,
		"--name", restored.name, "--peer", restored.peer, "--gossip", restored.gossip, "--advertise", "127.0.0.1")
	const warning = "paused, because this cluster was restored from a backup: default/bus, default/db, default/hook"
	if err != nil || !strings.Contains(out, warning) || !strings.Contains(out, "are valid again") {
		t.Fatalf("the restore says %s, %v", out, err)
	}
	restored.start()
	restored.awaitGoodStatus()
	r.expect(true, warning, "status")
	r.expect(true, `"state": "paused"`, "connection list -o json")
	r.expect(false, "covey connection resume default/bus", "queue send backed -d {}")
	r.expect(false, "paused", "connection test hook -d {}")
	r.expect(false, "paused", "stream create postgres/more --connection db --tables more")
	r.expect(false, "paused", "trigger create new connection/hook --jetstream bus/ORDERS")
	r.do(`topic publish news -d {"news":"held"}`)
	r.do("trigger delete spare --yes")
	r.do("stream delete postgres/notes --triggers --yes")
	r.do("connection create hook %s --replace", hook.URL)
	r.expect(true, warning, "status")
	if got := positions(); got != "2 1|notes" || has("waiting") || has("held") {
		t.Fatalf("the trial has used the servers, which have %s", got)
	}

	r.expect(true, `"paused": false`, "connection resume --all -o json")
	testenv.Until(t, "the events arrive", func() bool { return has("waiting") && has("held") })
	r.do("connection pause bus")
	restored.awaitGoodStatus()
	r.expect(true, "connections are paused, so their events wait: default/bus", "status")
	r.do("app delete default --yes")
	r.expect(true, "resume", "cluster audit")
	if restored.stop(); positions() != "2 1|notes" {
		t.Errorf("the servers have %s", positions())
	}
}
