package static

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state/statetest"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

func TestOnlyTheVisibleFilesOfTheFolderAreServed(t *testing.T) {
	t.Parallel()
	c, dir := statetest.New(t), t.TempDir()
	c.Node("a")
	c.Deploy("shop", "site", nil)
	for name := range strings.FieldsSeq("../secret .env .well-known/id index.html about.html docs/index.html 404.html") {
		file := filepath.Join(dir, "public", name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(name), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../secret", dir+"/public/link"); err != nil {
		t.Fatal(err)
	}
	route, err := trigger.Parse("shop", "web", "site", setting.StructOf(&wire.TriggerSpec{Route: "GET /{path*}", StaticDir: "public"}))
	if err != nil {
		t.Fatal(err)
	}
	s := NewServer(nil, func(context.Context, string, string, ...string) (string, func(), error) { return dir, func() {}, nil }, zerolog.Nop())
	for name, want := range map[string]string{
		"":               "200 index.html",
		"about":          "200 about.html",
		"docs":           "301 ./docs/",
		"docs/":          "200 docs/index.html",
		".well-known/id": "200 .well-known/id",
		".env":           "404 404.html",
		"../secret":      "404 404.html",
		"link":           "404 404.html",
	} {
		w := httptest.NewRecorder()
		err := s.Serve(w, httptest.NewRequest("GET", "/"+name, nil), Request{View: c.View(), Route: route, Name: name}, func(string) error { return nil })
		if got := fmt.Sprintf("%d %s%s", w.Code, w.Header().Get("Location"), w.Body); err != nil || got != want {
			t.Errorf("/%s: got %q, %v, want %q", name, got, err, want)
		}
		if got := w.Header().Get("Cache-Control"); !strings.HasPrefix(got, "private") {
			t.Errorf("/%s of a private route has Cache-Control: %s", name, got)
		}
	}
	denied := errors.New("denied")
	for name, file := range map[string]string{"": "index.html", "about": "about.html", "docs/": "docs/index.html"} {
		w := httptest.NewRecorder()
		err := s.Serve(w, httptest.NewRequest("GET", "/"+name, nil), Request{View: c.View(), Route: route, Name: name}, func(suffix string) error {
			if name+suffix == file {
				return denied
			}
			return nil
		})
		if !errors.Is(err, denied) || w.Body.Len() > 0 {
			t.Errorf("/%s gives away %s: %v", name, file, err)
		}
	}
}

func TestAnObjectCannotMakeAGuardedRoutePublic(t *testing.T) {
	t.Parallel()
	const own = `Public, s-maxage=9, private="A, B", max-age=5`
	for auth, want := range map[string]string{"public": own, "private": "private, max-age=5", "authorizer": "private, max-age=5"} {
		h := http.Header{}
		f := file{headers: map[string]string{"Cache-Control": own}}
		f.describe(h, &clusterpb.Trigger{From: &clusterpb.Trigger_Route{Route: &clusterpb.Route{Auth: auth}}})
		if got := h.Get("Cache-Control"); got != want {
			t.Errorf("%s: got %s, want %s", auth, got, want)
		}
	}
}
