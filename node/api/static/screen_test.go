package static

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/test/testenv"
)

func TestAPublicRouteWithholdsPrivateFiles(t *testing.T) {
	t.Parallel()
	dir := testenv.Tree(t, map[string]string{
		"dist/index.html": "", "dist/id_rsa": "", "dist/users": "SQLite format 3\x00", "dist/dump.sql": "", "dist/v1/schema.sql": "",
		"dist/_headers": "/admin/*\n  Basic-Auth: ann:secret\n",
	})
	err := errors.Join(os.Symlink("dist", dir+"/public"), os.Symlink("dump.sql", dir+"/dist/notes"), os.Symlink("v1", dir+"/dist/latest"))
	if err != nil {
		t.Fatal(err)
	}
	const all = "index.html id_rsa users _headers dump.sql notes v1/schema.sql latest/schema.sql"
	for _, c := range []struct {
		name, auth     string
		route, version bool // which is screened
		publish        []string
		want           string
	}{
		{name: "screened route", auth: "public", route: true, want: "index.html"},
		{name: "screened version", auth: "public", version: true, want: "index.html"},
		{name: "both from an earlier build", auth: "public", want: all},
		{name: "private route", auth: "private", version: true, want: all},
		{name: "pattern", auth: "public", route: true, publish: []string{"dist/*/*.sql"}, want: "index.html v1/schema.sql latest/schema.sql"},
		{name: "names", auth: "public", route: true, publish: []string{"dist/dump.sql", "users"}, want: "index.html dump.sql notes"},
	} {
		cluster := statetest.New(t)
		cluster.Node("a")
		cluster.Deploy("shop", "site", &clusterpb.VersionConfig{Screened: c.version, Publish: c.publish})
		route := &clusterpb.Trigger{App: "shop", Function: "site", From: &clusterpb.Trigger_Route{Route: &clusterpb.Route{
			Auth: c.auth, Files: &clusterpb.StaticFiles{Dir: "public", Screened: c.route},
		}}}
		var log strings.Builder
		s := NewServer(nil, func(context.Context, string, string, ...string) (string, func(), error) { return dir, func() {}, nil }, zerolog.New(&log))
		for range 2 { // the second round gets cached verdicts
			if got := served(t, s, cluster.View(), route, all); got != c.want {
				t.Errorf("%s: served %q, want %q", c.name, got, c.want)
			}
		}
		withheld := len(strings.Fields(all)) - len(strings.Fields(c.want))
		if strings.Count(log.String(), "\n") != withheld || withheld > 0 && !strings.Contains(log.String(), `"file":"dist/id_rsa"`) {
			t.Errorf("%s: the log must name each withheld file once:\n%s", c.name, &log)
		}
	}
}

func TestAPublicBucketWithholdsWhatAFolderDoes(t *testing.T) {
	t.Parallel()
	cluster := statetest.New(t)
	source := &clusterpb.Source{App: "shop", Kind: string(state.BucketSource), Name: "site"}
	cluster.Source(source)
	objects := bucket.New(buckettest.NewItems(), buckettest.NewBlobs(), clock.System{})
	for name, content := range map[string]string{
		"intro.key": "PK\x03\x04", "id_rsa": "", "dump.sql": "", "users": "SQLite format 3\x00", "config.php": "",
		"_headers": strings.Repeat("# a long file\n", 2000) + "Basic-Auth: ann:secret",
	} {
		in := bucket.Of(cluster.View().Source(state.SourceKeyOf(source)))
		if _, err := objects.Put(t.Context(), in, name, strings.NewReader(content), bucket.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	s := NewServer(objects, nil, zerolog.Nop()) // the routes share its cache of verdicts
	for screened, want := range map[bool]string{true: "intro.key", false: "intro.key dump.sql users config.php _headers"} {
		route := &clusterpb.Trigger{App: "shop", From: &clusterpb.Trigger_Route{Route: &clusterpb.Route{
			Auth: "public", Files: &clusterpb.StaticFiles{Bucket: "site", Screened: screened},
		}}}
		if got := served(t, s, cluster.View(), route, "intro.key id_rsa dump.sql users config.php _headers"); got != want {
			t.Errorf("screened %t: served %q, want %q", screened, got, want)
		}
	}
}

// served returns those of some names that a route serves.
func served(t *testing.T, s *Server, view *state.View, route *clusterpb.Trigger, names string) string {
	t.Helper()
	var found []string
	for name := range strings.FieldsSeq(names) {
		f, err := s.open(t.Context(), view, route, name)
		if err == nil {
			found = append(found, name)
			err = f.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	return strings.Join(found, " ")
}
