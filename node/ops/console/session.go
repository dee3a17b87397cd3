package console

import (
	"crypto/rand"
	"crypto/sha256"
	"io"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/sender"
)

const (
	// LinkLifetime is how long a sign-in link works.
	LinkLifetime    = 10 * time.Minute
	sessionLifetime = 12 * time.Hour
	// A new session or link displaces the oldest of its token, or of the node.
	maxPerToken, maxSecrets = 16, 4096
	// maxSignIn limits the sign-in form, in bytes.
	maxSignIn = 1 << 10
)

// secrets maps random values to the tokens that they stand for. It exists only in memory, so
// a restart signs everyone out.
type secrets struct {
	mu  sync.Mutex
	all map[[sha256.Size]byte]grant
}

type grant struct {
	token   string
	expires time.Time
}

func (s *secrets) issue(token string, expires time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[[sha256.Size]byte]grant{}
	}
	s.makeRoomLocked(maxPerToken, func(g grant) bool { return g.token == token })
	s.makeRoomLocked(maxSecrets, func(grant) bool { return true })
	secret := rand.Text()
	s.all[sha256.Sum256([]byte(secret))] = grant{strings.Clone(token), expires}
	return secret
}

// makeRoomLocked deletes the oldest of the matching grants, if they have reached a limit.
func (s *secrets) makeRoomLocked(limit int, match func(grant) bool) {
	var oldest [sha256.Size]byte
	count := 0
	for hash, g := range s.all {
		if !match(g) {
			continue
		}
		if count == 0 || g.expires.Before(s.all[oldest].expires) {
			oldest = hash
		}
		count++
	}
	if count >= limit {
		delete(s.all, oldest)
	}
}

// token returns what a secret stands for, or "". If last is set, the secret stops working.
func (s *secrets) token(secret string, now time.Time, last bool) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	hash := sha256.Sum256([]byte(secret))
	g := s.all[hash]
	if last || !now.Before(g.expires) {
		delete(s.all, hash)
	}
	if !now.Before(g.expires) {
		return ""
	}
	return g.token
}

// Link returns the path and query of a link that signs one browser in with a token.
func (c *Console) Link(token string) string {
	return Prefix + "signin?code=" + c.links.issue(token, c.cfg.Now().Add(LinkLifetime))
}

// cookieName contains the port, because nodes on one machine share their cookies.
func cookieName(r *http.Request) string {
	if at := strings.LastIndexByte(r.Host, ':'); at > strings.LastIndexByte(r.Host, ']') {
		return "covey-" + r.Host[at+1:]
	}
	return "covey"
}

func setCookie(w http.ResponseWriter, r *http.Request, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: value, Path: Prefix, MaxAge: seconds, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: sender.Of(r).TLS,
	})
}

// tokenOf returns the token of a request's session, or "". A session ends with its token.
func (c *Console) tokenOf(r *http.Request) (string, Scopes) {
	// A page on another port can add a cookie of the same name. Two mean that one is not ours.
	if cookies := r.CookiesNamed(cookieName(r)); len(cookies) == 1 {
		token := c.sessions.token(cookies[0].Value, c.cfg.Now(), false)
		if scopes, err := c.cfg.Check(token); err == nil {
			return token, scopes
		}
	}
	return "", Scopes{}
}

// toSignIn leads to the form, and from there back to the requested page.
func toSignIn(w http.ResponseWriter, r *http.Request) {
	form := Prefix + "signin"
	if r.Method == http.MethodGet && r.URL.Path != Prefix {
		form = to(form, "next", r.URL.RequestURI())
	}
	if refreshes(r) {
		w.Header().Set("HX-Redirect", form)
	} else {
		http.Redirect(w, r, form, http.StatusSeeOther)
	}
}

// isPage reports whether a link from a request stays within the console.
func isPage(link string) bool {
	u, err := url.Parse(link)
	if err != nil || !strings.HasPrefix(link, Prefix) || strings.Contains(link, `\`) {
		return false
	}
	return strings.HasPrefix(path.Clean(u.Path)+"/", Prefix)
}

// signIn shows the form, and accepts a token from it or the code of a link.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request) {
	// Anyone may post here, so read little, and parse nothing before all of it has arrived.
	body, _ := io.ReadAll(io.LimitReader(r.Body, maxSignIn)) // a bad form has no token
	form, _ := url.ParseQuery(string(body))
	p := &page{template: "signin", Title: "Sign in"}
	token := ""
	if r.Method == http.MethodPost {
		token = strings.TrimSpace(form.Get("token"))
	}
	code := r.URL.Query().Get("code")
	if code != "" && r.Method == http.MethodGet {
		token = c.links.token(code, c.cfg.Now(), true)
	}
	next := r.URL.Query().Get("next")
	if !isPage(next) {
		next = Prefix
	}
	switch _, err := c.cfg.Check(token); {
	case err == nil:
		setCookie(w, r, c.sessions.issue(token, c.cfg.Now().Add(sessionLifetime)), int(sessionLifetime.Seconds()))
		http.Redirect(w, r, next, http.StatusSeeOther)
		return
	case r.Method == http.MethodPost:
		p.status = http.StatusUnauthorized
		p.Data = sentence(err.Error())
	case code != "":
		p.status = http.StatusUnauthorized
		p.Data = "This link has expired or was used before."
	}
	c.render(w, r, p)
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request) {
	for _, cookie := range r.CookiesNamed(cookieName(r)) {
		c.sessions.token(cookie.Value, c.cfg.Now(), true)
	}
	setCookie(w, r, "", -1)
	http.Redirect(w, r, Prefix+"signin", http.StatusSeeOther)
}
