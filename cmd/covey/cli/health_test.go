package cli

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"

	"github.com/covey-dev/covey/test/testenv"
)

// browse signs a browser in to the console, and returns the console's address.
func (s shop) browse(token string) (*http.Client, string) {
	jar, _ := cookiejar.New(nil)
	browser, link := &http.Client{Jar: jar}, s.Nodes[0].ConsoleLink(token)
	s.must(s.request(browser, "GET", link, "", ""))
	console, _, _ := strings.Cut(link, "signin")
	return browser, console
}

func TestTheConsoleAndTheStatusAgreeThatCallsFail(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.script("exit $(cat)\n")
	s.want(ExitOK, s.deploy(plainOther), "")
	tokens := []string{s.token, s.want(ExitOK, "token create --scope read --only-app shop", `^\S+`)[0]}
	shows := func(path, want string) {
		t.Helper()
		for _, token := range tokens {
			browser, console := s.browse(token)
			testenv.Poll(t, func() error { return s.request(browser, "GET", console+path, "", want) })
		}
	}
	const good = 10*5 + 1 // the five failures are less than a tenth
	for range good {
		s.want(ExitOK, "invoke other -d 0", "")
	}
	for range 5 {
		s.want(ExitFunction, "invoke other -d 3", "")
	}
	testenv.Poll(t, func() error {
		_, err := s.try(ExitFailure, "status", "shop/other:1 failed 5 of 56 calls")
		return err
	})
	shows("", "<h1[^>]*>shop/other:1 failed 5 of 56 calls")
	shows("functions", "1 failing")
	shows("functions/shop/other", "Version 1 of shop/other is failing")

	s.want(ExitOK, "invoke other -d 0", "")
	s.await("status", "")
	shows("functions/shop/other", "runs version 1")

	s.want(ExitOK, "node drain "+s.Nodes[0].Config.Name, "")
	s.want(ExitFailure, "status", "no node takes calls")
	shows("", "<h1[^>]*>No node takes calls")
}

func TestAStaleShiftFormBringsNoVersionBack(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, version := range []string{"1", "2", "3"} {
		s.script("echo " + version)
		s.want(ExitOK, s.deploy(plainOther), "")
	}
	browser, console := s.browse(s.token)
	shift := func(query string) (int, string) {
		r, err := http.NewRequestWithContext(t.Context(), "POST", console+"actions/shift?app=shop&name=other&"+query, nil)
		s.must(err)
		r.Header.Set("Origin", (&url.URL{Scheme: r.URL.Scheme, Host: r.URL.Host}).String())
		response, err := browser.Do(r)
		s.must(err)
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		s.must(err)
		return response.StatusCode, string(page)
	}
	for _, query := range []string{"from=2&to=1&percent=10", "from=2&to=2&percent=10", "from=2&to=1&percent=100"} {
		if status, page := shift(query); status == http.StatusOK || !strings.Contains(page, "version 3 is live now") {
			t.Errorf("%s: got %d\n%s", query, status, page)
		}
	}
	s.want(ExitOK, "invoke other", "3")
	revision := s.want(ExitOK, "function show other -o json", `(?s)"name": "live",.*?"revision": (\d+)`)[1] // the form carries it too
	if status, page := shift("from=3&to=1&percent=10&revision=" + revision); status != http.StatusOK {
		t.Errorf("a fresh form: got %d\n%s", status, page)
	}
	s.want(ExitOK, "function show other -o json", `(?s)"version": 3,\s*"other": 1,\s*"other_weight": 0.1`)
}
