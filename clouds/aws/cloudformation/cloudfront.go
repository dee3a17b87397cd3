package cloudformation

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/covey-dev/covey/internal/permission"
)

// This file turns the origins of a CloudFront distribution into routes to the imported APIs and buckets. Covey has
// nothing else of CloudFront, so whatever may restrict the viewers closes all of its routes.

func distributionKinds() []kind {
	const (
		behaviors = "DistributionConfig.DefaultCacheBehavior|CacheBehaviors."
		origins   = "DistributionConfig.Origins."
	)
	return []kind{
		{
			types: "AWS::CloudFront::Distribution", summary: "routes to the APIs and buckets that are its origins, without a cache",
			declare: (*translator).declareDistribution,
			shape: shape{
				ignored: "DistributionConfig.Comment|HttpVersion|IPV6Enabled|PriceClass|ViewerCertificate|Logging|CustomErrorResponses.** " +
					behaviors + "CachePolicyId|OriginRequestPolicyId|ResponseHeadersPolicyId|ForwardedValues|CachedMethods|Compress|DefaultTTL|MaxTTL|MinTTL|ViewerProtocolPolicy|SmoothStreaming.** " +
					origins + "CustomOriginConfig|S3OriginConfig|ConnectionAttempts|ConnectionTimeout|OriginShield|OriginAccessControlId.**" + tags,
			},
		},
		{
			types: "AWS::CloudFront::ResponseHeadersPolicy", summary: "`cors` on the routes of the behaviors that use it",
			shape: shape{
				ignored:  "ResponseHeadersPolicyConfig.Name|Comment|CorsConfig|ServerTimingHeadersConfig.**",
				reported: map[string]string{"ResponseHeadersPolicyConfig.SecurityHeadersConfig|CustomHeadersConfig|RemoveHeadersConfig": noHeaders},
			},
		},
		{
			types: "AWS::CloudFront::OriginAccessControl AWS::CloudFront::CloudFrontOriginAccessIdentity AWS::CloudFront::CachePolicy AWS::CloudFront::OriginRequestPolicy",
			shape: shape{ignored: "OriginAccessControlConfig|CloudFrontOriginAccessIdentityConfig|CachePolicyConfig|OriginRequestPolicyConfig.**"},
		},
	}
}

// reader is what a resource's policy lets CloudFront do.
type reader struct {
	// resource is a pattern for the ARNs of objects, or the ARN of a function.
	resource string
	// by is the distribution or its identity. It is nil if any distribution may.
	by *resource
	// everyone means that the requests need no signature.
	everyone bool
}

func (t *translator) declareDistribution(r *resource) {
	s := t.addSite(r, r.raw)
	for _, alias := range r.properties.get("DistributionConfig", "Aliases").list() {
		s.addDomain(alias, nil)
	}
	t.distributions = append(t.distributions, r)
}

// distribute gives a distribution its routes. All APIs are complete by now.
func (t *translator) distribute(r *resource) {
	config := r.properties.get("DistributionConfig")
	config.get("Staging").accept("false")
	if restriction := config.get("Restrictions", "GeoRestriction"); restriction.get("RestrictionType").accept("none") {
		restriction.dismiss()
	}
	config.get("DefaultRootObject").text()
	behaviors, guards := t.behaviors(config)
	if enabled := config.get("Enabled"); !enabled.flag(true) {
		guards = append(guards, enabled)
	}
	for _, key := range []string{"DefaultCacheBehavior", "CacheBehaviors", "Origins"} {
		for _, n := range config.get(key).list() {
			dismissIfOff(n.entries())
		}
	}
	dismissIfOff(config.entries())
	routes := t.combine(behaviors, func(b *behavior) []siteRoute {
		own := t.routesOf(r, b)
		cors, overrides := t.behaviorCORS(b.at.child("ResponseHeadersPolicyId"))
		for i := range own {
			own[i].cors = cors
			own[i].overridesCORS = overrides
		}
		b.public = len(own) > 0 && !slices.ContainsFunc(own, func(r siteRoute) bool { return r.guard() != "" })
		return own
	})
	t.closeLeaks(behaviors, routes)
	guards = append(guards, t.divertedNames(behaviors)...)
	closed := ""
	if names := r.unwaived(append(guards, r.properties.unread()...)...); names != nil {
		closed = "its distribution may restrict the viewers " + howToWaive(names)
	}
	for _, added := range routes {
		added.name = r.derivedName() + "." + added.label()
		added.closed = cmp.Or(closed, added.closed)
		r.site.routes = append(r.site.routes, added)
	}
}

func dismissIfOff(settings []*node) {
	for _, n := range settings {
		if n.isOff() {
			n.dismiss()
		}
	}
}

// pathPattern matches a path or a folder, as in /favicon.ico, api/* and /api*.
var pathPattern = regexp.MustCompile(`^/?((?:[\w.~-]+/)*[\w.~-]*)(\*?)$`)

// behaviors returns those that Covey can express, in the order in which CloudFront tries them. diverted has the
// patterns of the others whose requests would reach another origin.
func (t *translator) behaviors(config *node) (all []*behavior, diverted []*node) {
	origins := map[string]*node{}
	for _, origin := range config.get("Origins").list() {
		origins[t.describeHoles(origin.get("Id").symbolic())] = origin
		origin.get("DomainName").dismiss() // routesOf reports one that it cannot use
		origin.get("OriginPath").symbolic()
	}
	byDefault := config.get("DefaultCacheBehavior")
	ordered := slices.Concat(config.get("CacheBehaviors").list(), byDefault.list())
	for i, n := range ordered {
		id := t.describeHoles(n.get("TargetOriginId").symbolic())
		b := &behavior{at: n, origin: origins[id], methods: []string{"GET", "HEAD"}}
		if allowed := n.get("AllowedMethods").texts(); slices.Contains(allowed, "POST") {
			b.methods = append(b.methods, "OPTIONS", "POST", "PUT", "PATCH", "DELETE")
		} else if slices.Contains(allowed, "OPTIONS") {
			b.methods = append(b.methods, "OPTIONS")
		}
		pattern := "*"
		if n != byDefault {
			pattern = n.get("PathPattern").text()
		}
		match := pathPattern.FindStringSubmatch(pattern)
		if match == nil {
			diverts := func(later *node) bool {
				return t.describeHoles(later.child("TargetOriginId").peek()) != id && mayShareRequests(pattern, later.child("PathPattern").peek())
			}
			if t.spend(nodeCost*len(ordered)) && slices.ContainsFunc(ordered[i+1:], diverts) {
				t.note(Fails, n, "Covey cannot route by the pattern %s; use a path, or a folder and *", pattern)
				diverted = append(diverted, n.child("PathPattern"))
			}
			continue
		}
		b.pattern = "/" + match[1]
		b.prefix = strings.TrimSuffix(b.pattern, "/")
		b.exact = match[2] == ""
		all = append(all, b)
	}
	return all, diverted
}

// mayShareRequests compares two patterns up to their first wildcards. That of the default behavior is empty.
func mayShareRequests(a, b string) bool {
	start := func(pattern string) string {
		return strings.TrimPrefix(pattern[:strings.IndexAny(pattern+"*", "*?")], "/")
	}
	return strings.HasPrefix(start(a), start(b)) || strings.HasPrefix(start(b), start(a))
}

var bucketHost = regexp.MustCompile(`^([\w.-]+)\.s3([.-][\w-]+)*\.amazonaws\.com$`)

func (t *translator) routesOf(r *resource, b *behavior) []siteRoute {
	host := b.origin.child("DomainName").peek()
	if match := bucketHost.FindStringSubmatch(host); match != nil && t.sources["bucket/"+match[1]] != nil {
		return t.bucketRoutes(r, b, match[1])
	}
	for _, h := range t.holesIn(host) {
		switch origin := cmp.Or(h.resource, h.partOf); {
		case origin == nil || origin.kind == nil:
		case origin.site != nil && origin.site.api != nil:
			return t.apiRoutes(r, b, origin.site.api)
		case origin.kind.becomes == "bucket": // its website
			return t.bucketRoutes(r, b, origin.name)
		}
	}
	t.note(Fails, b.at, "its origin %s is no imported API or bucket; import that stack too, or put a proxy in front of the nodes", host)
	return nil
}

func (t *translator) bucketRoutes(r *resource, b *behavior, bucket string) []siteRoute {
	root := path.Join(bucket, b.origin.child("OriginPath").text())
	added := siteRoute{requests: requests{"GET", b.path()}, files: new(mapping)}
	key := path.Join(root, b.prefix)
	if b.exact {
		added.files.set("staticBucket", root)
	} else {
		added.files.set("staticBucket", key)
		key += "/*"
	}
	if config := r.properties.child("DistributionConfig"); b.prefix == "" {
		if index := strings.TrimPrefix(config.child("DefaultRootObject").peek(), "/"); index != "index.html" {
			added.files.set("staticIndex", index)
		}
		for _, n := range config.child("CustomErrorResponses").list() {
			forMissing := n.child("ErrorCode").peek() == "403" || n.child("ErrorCode").peek() == "404"
			if forMissing && n.child("ResponseCode").peek() == "200" {
				added.files.set("staticFallback", strings.TrimPrefix(n.child("ResponsePagePath").text(), "/"))
			}
		}
	}
	_, objects, _ := strings.Cut(key, "/")
	wanted := grant{kind: "bucket", name: bucket, key: objects, action: permission.Get}
	denied := slices.ContainsFunc(t.denials, func(s statement) bool { return slices.ContainsFunc(t.grantsOf(s), wanted.overlaps) })
	if denied || !t.mayRead(r, b.origin, target{"bucket", key}.arn()) {
		added.closed = "the bucket's policy does not let CloudFront read all of " + key
	}
	return []siteRoute{added}
}

// mayRead reports whether a policy admits the requests of a distribution to one of its origins.
func (t *translator) mayRead(distribution *resource, origin *node, resource string) bool {
	control := origin.child("OriginAccessControlId").peek()
	signs := control != ""
	if r := t.resourceIn(control); r != nil {
		signs = r.property("OriginAccessControlConfig").child("SigningBehavior").peek() != "never"
	}
	identity := origin.child("S3OriginConfig").child("OriginAccessIdentity").referent()
	return t.spend(nodeCost*len(t.readers)) && slices.ContainsFunc(t.readers, func(each reader) bool {
		bySignature := signs && (each.by == nil || each.by == distribution)
		byIdentity := identity != nil && each.by == identity
		admitted := each.everyone || bySignature || byIdentity
		return admitted && !strings.Contains(each.resource, "?") && matches(each.resource, resource)
	})
}

// addReaders records a statement of a bucket's policy that allows everyone or CloudFront to read, and reports whether it is for CloudFront.
func (t *translator) addReaders(s statement) (forCloudFront bool) {
	principal := s.at.child("Principal")
	var added reader
	conditions := s.at.child("Condition")
	switch {
	case soleText(principal.child("Service")) == "cloudfront.amazonaws.com":
		for _, operator := range conditions.entries() {
			if len(conditions.parts) != 1 || len(operator.parts) != 1 || !limitsToSource.MatchString(operator.key+" "+operator.parts[0].key) {
				return true
			}
			if added.by = t.resourceIn(soleText(operator.parts[0])); added.by == nil {
				return true
			}
		}
	case conditions != nil:
		return false
	case principal.peek() == "*" || soleText(principal.child("AWS")) == "*":
		added.everyone = true
	default:
		added.by = t.resourceIn(soleText(cmp.Or(principal.child("CanonicalUser"), principal.child("AWS"))))
		if added.by == nil || !strings.HasSuffix(added.by.typeName, "OriginAccessIdentity") {
			return false
		}
	}
	plain := s.at.child("NotAction") == nil && s.at.child("NotResource") == nil && len(s.at.unread()) == 0
	if plain && s.names("s3:GetObject") {
		for _, added.resource = range s.resources {
			t.readers = append(t.readers, added)
		}
	}
	return !added.everyone
}

var limitsToSource = regexp.MustCompile(`(?i)^(StringEquals|StringLike|ArnEquals|ArnLike) aws:SourceArn$`)

// resourceIn returns the first resource that a text refers to, or nil.
func (t *translator) resourceIn(text string) *resource {
	for _, h := range t.holesIn(text) {
		if h.resource != nil {
			return h.resource
		}
	}
	return nil
}

func (t *translator) apiRoutes(r *resource, b *behavior, a *api) []siteRoute {
	prefix, ok := a.prefixBehind(b.origin.child("OriginPath").peek())
	if !ok {
		t.note(Fails, b.at, "Covey cannot put the OriginPath before the paths of %s; make it the API's stage", a.name)
		return nil
	} else if prefix != "" {
		t.note(Fails, b.at, "handlers see the stage %s before their paths; give the API a host name with --domain %s=HOST, and call that", prefix, a.site.id())
	}
	if !slices.ContainsFunc(a.site.behind, func(f front) bool { return f.site == r.site }) {
		a.site.behind = append(a.site.behind, front{r.site, prefix})
	}
	b.api = a
	b.stage = prefix
	b.signed = a.urlOf != nil && t.mayRead(r, b.origin, target{"function", a.urlOf.name}.arn())
	t.noteDroppedHeaders(b)
	return t.endpointRoutes(b)
}

// forwardsAll matches the IDs of AWS's policies AllViewer, AllViewerExceptHostHeader and AllViewerAndCloudFrontHeaders-2022-06.
var forwardsAll = regexp.MustCompile(`^(216adef6-5c7f-47e4-b989-5492eafa07d3|b689b0a8-53d0-40ab-baf2-68738e2966ac|33f36d7e-f396-46d9-90e0-52428a34d9dc)$`)

// noteDroppedHeaders reports a behavior that keeps some of a viewer's headers from its API, because Covey passes them all.
func (t *translator) noteDroppedHeaders(b *behavior) {
	policy := b.at.child("OriginRequestPolicyId").peek()
	all := forwardsAll.MatchString(policy) || soleText(b.at.child("ForwardedValues").child("Headers")) == "*"
	if r := t.resourceIn(policy); r != nil {
		headers := r.property("OriginRequestPolicyConfig").child("HeadersConfig")
		choice := headers.child("HeaderBehavior").peek()
		all = strings.HasPrefix(choice, "allViewer") || choice == "allExcept" && strings.EqualFold(soleText(headers.child("Headers")), "host")
	}
	if all {
		return
	}
	// On AWS, strangers can send any header to the API's own address, unless only CloudFront may call it.
	level := Differs
	if b.signed {
		level = Fails
	}
	t.note(level, b.at, "Covey also passes on the headers, cookies and query parameters that CloudFront drops; check that no handler of %s trusts one that a viewer can now set", b.api.name)
}

// prefixBehind returns what a request to a distribution needs before the API's paths.
func (a *api) prefixBehind(originPath string) (prefix string, ok bool) {
	switch {
	case !a.hasStageInPath():
		return "", originPath == ""
	case originPath != "":
		return "", strings.Count(originPath, "/") == 1
	case len(a.stages) != 1:
		return "", false
	}
	return "/" + a.stages[0], prefixSyntax.MatchString("/" + a.stages[0])
}

// noteUnreachable reports the endpoints that have no address, because only distributions serve their API.
func (t *translator) noteUnreachable(a *api) {
	if len(a.site.behind) == 0 || len(a.site.addresses) > 0 {
		return
	}
	reached := map[*endpoint]bool{}
	var ids []string
	for _, distribution := range a.site.behind {
		ids = append(ids, distribution.id())
		t.spend(len(distribution.routes))
		for _, r := range distribution.routes {
			reached[r.endpoint] = reached[r.endpoint] || !r.quiet
		}
	}
	slices.Sort(ids)
	for _, e := range a.endpoints {
		if !reached[e] {
			t.note(Fails, e.at, "no request reaches it through %s; give the API a host name with --domain %s=HOST", strings.Join(ids, " or "), a.site.id())
		}
	}
}
