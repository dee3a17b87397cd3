package invoke

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/asserted"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
)

// tagStart separates a session ID that a server has issued from the tag that Covey appends.
const tagStart = "~covey~"

// session is what a web request says about its instance. The client carries a tag,
// VERSION.NODE.INSTANCE, so the nodes share no state. A forged tag selects only among the
// instances that the request could reach anyway. See scheduler/DESIGN.md.
type session struct {
	// header is the canonical name of the header that affinity follows, or empty for the cookie.
	header string
	// id is that header's value without the tag.
	id, tag string
	node    state.NodeID
}

func hasSessions(ver *state.Version) bool {
	return ver.Config.GetAffinityCookie() || ver.Config.GetAffinityHeader() != ""
}

// resume reads the request's session, and returns the version that has it.
func (r *run) resume(view *state.View, ver *state.Version) *state.Version {
	s := &session{header: http.CanonicalHeaderKey(ver.Config.GetAffinityHeader())}
	call := &r.call
	r.session = s
	call.Attributes = append(plugins.Attributes(nil), call.Attributes...) // the caller owns the array
	for i, a := range call.Attributes {
		switch name, _ := strings.CutPrefix(a.Name, asserted.HeaderPrefix); {
		case s.header == "" && name == "Cookie":
			for pair := range strings.SplitSeq(a.Value, ";") {
				if tag, ok := strings.CutPrefix(strings.TrimSpace(pair), r.cookieName()+"="); ok && s.tag == "" {
					s.tag = tag
				}
			}
		case name == s.header:
			s.id, s.tag, _ = strings.Cut(a.Value, tagStart)
			call.Attributes[i].Value = s.id
		}
	}
	resolve := func(pick float64) *state.Version {
		if v, err := view.Resolve(ver.Key.App, ver.Key.Function, call.Qualifier, pick); err == nil {
			return v
		}
		return ver
	}
	if parts := strings.SplitN(s.tag, ".", 3); len(parts) == 3 && len(parts[2]) <= maxRecordedPath {
		for _, v := range []*state.Version{resolve(0), resolve(1)} { // both versions of a split alias
			if strconv.FormatUint(uint64(v.Key.Number), 10) == parts[0] {
				s.node = state.NodeID(parts[1])
				call.Instance = parts[2]
				return v
			}
		}
	}
	if s.id == "" {
		return ver
	}
	// The client chose the ID. Its hash selects a node, which remembers the instance.
	r.key = state.KeyHash(call.App, call.Function, s.id)
	call.Session = r.key
	return resolve(state.Pick(r.key))
}

// cookieName tells apart the functions and aliases that share a host.
func (r *run) cookieName() string {
	return strings.TrimSuffix("covey."+r.call.App+"."+r.call.Function+"."+r.call.Qualifier, ".")
}

// tagResponse tells the client which instance has served it.
func (r *run) tagResponse(resp *plugins.Result) {
	s := r.session
	tag := strconv.FormatUint(resp.Version, 10) + "." + resp.Node + "." + resp.Instance
	if s.header == "" && tag != s.tag {
		sites := "; SameSite=Lax"
		if r.call.Attributes.Get(asserted.HeaderPrefix+"X-Forwarded-Proto") == "https" {
			sites = "; SameSite=None; Secure" // a login's callback comes from another site
		}
		resp.Attributes = append(resp.Attributes, frame.Attribute{Name: "Set-Cookie", Value: r.cookieName() + "=" + tag + "; Path=/; HttpOnly" + sites})
	}
	for i, a := range resp.Attributes {
		// An ID that the client chose is echoed unchanged.
		fromClient := a.Value == s.id && s.tag == ""
		if a.Name == s.header && a.Value != "" && !fromClient {
			resp.Attributes[i].Value += tagStart + tag
		}
	}
}
