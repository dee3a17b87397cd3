package console

import (
	"context"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/covey-dev/covey/node/client/wire"
)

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
	objects, err := r.api.Objects(ctx, source.App, source.Name, prefix, r.params.Get("after"), false)
	if err != nil {
		return nil, err
	}
	name := source.App + "/" + source.Name
	return &page{
		template: "bucket", Section: "Buckets", Title: "Bucket " + name, Command: covey("object list", strings.TrimSuffix(name+":"+prefix, ":")),
		Data: map[string]any{
			"Link": link("buckets", source.App, source.Name), "Folder": prefix[:strings.LastIndexByte(prefix, '/')+1], "Path": foldersTo(source.Name, prefix),
			"Page": objects, "Pager": r.params.pagesUpTo(objects.Next),
		},
	}, nil
}

// foldersTo returns the way to the folder that holds a key.
func foldersTo(bucket, key string) []folder {
	steps := []folder{{Name: bucket}}
	for _, name := range strings.SplitAfterN(key[:strings.LastIndexByte(key, '/')+1], "/", maxFolders) {
		if name != "" {
			steps = append(steps, folder{strings.TrimSuffix(name, "/"), steps[len(steps)-1].Prefix + name})
		}
	}
	return steps
}

// objectPath returns where the API serves the object that a request names.
func (r *request) objectPath() (string, error) {
	key := r.params.Get("key")
	if key == "" { // that path lists the bucket
		return "", notFound("the address names no object")
	}
	return "/s3/" + url.PathEscape(r.PathValue("app")) + "/" + url.PathEscape(r.PathValue("name")) + "/" + (&url.URL{Path: key}).EscapedPath(), nil
}

func object(r *request) (*page, error) {
	from, err := r.objectPath()
	if err != nil {
		return nil, err
	}
	app, name, key := r.PathValue("app"), r.PathValue("name"), r.params.Get("key")
	var body part[content]
	r.preview(&body, from, to(link("buckets", app, name, "download"), "key", key))
	r.loading.Wait()
	modified, _ := http.ParseTime(body.V.Header.Get("Last-Modified")) // the page shows a zero time as unknown
	return &page{
		template: "object", Section: "Buckets", Title: visible(key), Command: covey("object copy", app+"/"+name+":"+key, "-"),
		Data: map[string]any{"Link": link("buckets", app, name), "Path": foldersTo(name, key), "Body": body.V, "Modified": modified},
	}, body.Err
}

func downloadObject(r *request) (*page, error) {
	from, err := r.objectPath()
	return r.download(from, path.Base(r.params.Get("key"))), err
}
