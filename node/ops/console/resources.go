package console

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

// secretApps is the most apps whose secrets one page lists. Each takes a request.
const secretApps = 200

func buckets(r *request) (*page, error) {
	var d part[[]wire.Source]
	load(r, &d, func(ctx context.Context) ([]wire.Source, error) { return r.api.Sources(ctx, "", "bucket") })
	r.loading.Wait()
	return &page{template: "buckets", Section: "Buckets", Title: plural(len(d.V), "bucket") + ".", Command: "covey bucket list --all", Data: d.V}, d.Err
}

// maxFolders limits the steps to a prefix, because the link of each repeats all before it. The last takes the rest.
const maxFolders = 16

// folder is a step on the way from a bucket to the listed prefix.
type folder struct{ Name, Prefix string }

func bucket(r *request) (*page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	source, err := r.api.Source(ctx, r.PathValue("app"), "bucket", r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	prefix := r.Form.Get("prefix")
	objects, err := r.api.Objects(ctx, source.App, source.Name, prefix, r.Form.Get("next"), false)
	if err != nil {
		return nil, err
	}
	path := []folder{{Name: source.Name}}
	for _, name := range strings.SplitAfterN(prefix, "/", maxFolders) {
		if name != "" {
			path = append(path, folder{strings.TrimSuffix(name, "/"), path[len(path)-1].Prefix + name})
		}
	}
	name := source.App + "/" + source.Name
	return &page{
		template: "bucket", Section: "Buckets", Title: "Bucket " + name, Command: "covey object list " + name,
		Data: map[string]any{"Prefix": prefix, "Path": path, "Page": objects},
	}, nil
}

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
	}
	ctx, cancel := context.WithTimeout(r.Context(), partTimeout)
	defer cancel()
	apps, err := r.api.Apps(ctx)
	if err != nil {
		return nil, err
	}
	d.Omitted = max(len(apps)-secretApps, 0)
	for _, app := range first(apps, secretApps) {
		own, err := r.api.Secrets(ctx, app.Name)
		if err != nil {
			return nil, err
		}
		d.Secrets = append(d.Secrets, own...)
	}
	return &page{template: "secrets", Section: "Secrets", Title: plural(len(d.Secrets), "secret") + ".", Command: "covey secret list", Data: d}, nil
}
