package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/covey-dev/covey/node/client/wire"
)

// secretApps is the most apps whose secrets one page lists. Each takes a request.
const secretApps = 200

func domains(r *request) (*page, error) {
	var d part[[]wire.Domain]
	load(r, &d, r.api.Domains)
	r.loading.Wait()
	p := &page{template: "domains", Section: "Domains", Title: plural(len(d.V), "domain") + ".", Command: "covey domain list", Data: d.V}
	if troubled := slices.DeleteFunc(slices.Clone(d.V), func(one wire.Domain) bool { return one.Problem == "" }); len(troubled) > 0 {
		p.Title = fmt.Sprintf("%s, %d with a problem.", plural(len(d.V), "domain"), len(troubled))
		p.Tone = "warn"
	}
	return p, d.Err
}

// secretNames lists the secrets of the apps that the token sees. The API never returns their values.
func secretNames(r *request) (*page, error) {
	var d struct {
		Secrets []wire.Secret
		// Omitted counts the apps beyond secretApps.
		Omitted int
		// By names who has changed a secret last, by APP/secret/NAME, as far as the audit log reaches.
		By map[string]string
	}
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	apps, err := r.apps()
	if err != nil {
		return nil, err
	}
	d.Omitted = max(len(apps)-secretApps, 0)
	for _, app := range first(apps, secretApps) {
		own, err := r.api.Secrets(ctx, app)
		if err != nil {
			return nil, err
		}
		d.Secrets = append(d.Secrets, own...)
	}
	changes, _ := value(r.api.Audit(ctx, wire.AuditQuery{Object: "secret", Outcome: "ok", Limit: wire.MaxAuditPage})) // the list is useful without them
	d.By = map[string]string{}
	for _, c := range slices.SortedFunc(slices.Values(changes.Items), func(a, b wire.AuditRecord) int { return cmp.Compare(a.Seq, b.Seq) }) {
		d.By[c.App+"/"+c.Object] = cmp.Or(c.ActorDescription, c.Actor)
	}
	return &page{template: "secrets", Section: "Secrets", Title: plural(len(d.Secrets), "secret") + ".", Command: covey("secret list").inEach(first(apps, secretApps)), Data: d}, nil
}
