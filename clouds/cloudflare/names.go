package cloudflare

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/covey-dev/covey/clouds/cloudflare/wrangler"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/project/builder"
	"github.com/covey-dev/covey/project/manifest"
)

// Name returns the name that Wrangler gives the Worker in s, which depends on the environment. It returns ""
// for any other source, and if the folder's name must do.
func Name(s *builder.Source) string { return source{s}.nameIn(source{s}.env()) }

func (s source) nameIn(env string) string {
	if s.Path != s.Dir || s.Path == "" {
		return ""
	}
	file := project.Find(s.Dir, wrangler.Files)
	if file == "" {
		return ""
	}
	c, err := wrangler.Read(filepath.Join(s.Dir, file), env)
	if err != nil {
		return "" // the build reports it
	}
	name := c.Get("name").Str
	if env != "" && c.Env == "" { // Wrangler accepts any environment of a file that has none
		name += "-" + env
	}
	switch {
	case state.CheckFunctionName(state.FunctionName(name)) == nil:
		return name
	case env != "": // it must not replace the top level
		return filepath.Base(project.RealPath(s.Dir)) + "-" + env
	}
	return ""
}

// CheckName refuses a Worker whose environment comes from the shell, if the manifest names it differently from
// Wrangler. Otherwise staging's code and settings would replace those of production.
func CheckName(of *builder.Source) error {
	s := source{of}
	env := s.env()
	if _, stated := s.Manifest.Env[wrangler.EnvVariable]; stated || env == "" {
		return nil
	}
	worker := s
	if s.Manifest.Code != "" { // Wrangler's file is with the code
		dir := filepath.Join(s.Dir, filepath.FromSlash(s.Manifest.Code))
		worker = source{&builder.Source{Path: dir, Dir: dir}}
	}
	if name := cmp.Or(worker.nameIn(env), Name(of)); name != "" && name != s.Manifest.Name {
		return project.Inputf("%s=%s in the shell selects the Worker %s, but this deploy would replace %s; unset it, or confirm it in %s with `env: {%[1]s: %[2]s}`",
			wrangler.EnvVariable, env, name, cmp.Or(s.Manifest.Name, "another function"), manifest.FileName)
	}
	return nil
}

// env returns the environment of Wrangler's files that the function or the shell selects.
func (s source) env() string {
	if env, stated := s.Manifest.Env[wrangler.EnvVariable]; stated {
		return env
	}
	return os.Getenv(wrangler.EnvVariable)
}
