// Package egress sends HTTP requests to user-supplied URLs while preventing server-side
// request forgery. It blocks local services, private networks and cloud metadata
// endpoints.
//
// It checks the resolved address at connect time, which defeats DNS rebinding. It
// does not follow redirects. Functions share its [Proxy].
package egress
