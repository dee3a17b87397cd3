package cloudformation

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A waiver names one setting, as in Front.DefaultCacheBehavior.FunctionAssociations@1a2b3c4d. It ends in a hash of the
// setting's value and of the paths that it applies to, because a list of functions or keys can gain a guard.

var notInWaiver = regexp.MustCompile(`\[\d+\]|DistributionConfig\.|[^\w.]`)

// unwaived returns the names of those of a resource's settings that the owner has not waived.
func (r *resource) unwaived(settings ...*node) (names []string) {
	for _, n := range settings {
		_, property, _ := strings.Cut(notInWaiver.ReplaceAllString(n.path(), ""), ".")
		var parts []string
		for above := n.parent; above != nil; above = above.parent {
			parts = append(parts, cmp.Or(above.child("PathPattern"), above.child("ResourceArn"), above.child("Id")).peek())
		}
		values := valuesOf(n, map[*resource]bool{})
		slices.Sort(values)
		name := r.template.path + r.id + "." + property + "@" + shortHash(append(values, n.t.describeHoles(strings.Join(parts, "")))...)
		r.template.use(waiveInput, name)
		if !slices.Contains(r.template.entry.Waive, name) {
			names = append(names, name)
		}
	}
	return names
}

// valuesOf describes the scalars of a setting, and those of the untranslated resources that it refers to, such as the
// code of an edge function or the rules of a firewall.
func valuesOf(n *node, seen map[*resource]bool) (all []string) {
	for value := range n.scalars() {
		if value.key == "HeaderValue" { // it is often a secret, and the hash gets committed
			continue
		}
		all = append(all, strings.TrimPrefix(value.path(), n.path())+"="+n.t.describeHoles(value.value))
		if value.key == "LambdaFunctionARN" {
			all = append(all, n.t.edgeCode(value.value, seen)...)
		}
		for _, h := range n.t.holesIn(value.value) {
			r := h.resource
			if r == nil || r.kind != nil || seen[r] {
				continue
			}
			seen[r] = true
			if n.t.isFunction(r) { // a skipped one
				all = append(all, n.t.codeHash(r, seen))
			} else {
				all = append(all, valuesOf(r.template.evaluate(r.raw.child("Properties")), seen)...)
			}
		}
	}
	return all
}

// edgeCode identifies the code of the templates' function that has an ARN. The ARN of any other ends in a version, which never changes.
func (t *translator) edgeCode(arn string, seen map[*resource]bool) (all []string) {
	for _, tmpl := range t.templates {
		for _, r := range tmpl.resources {
			own := target{"function", r.name}.arn()
			if t.spend(1) && t.isFunction(r) && !seen[r] && strings.HasPrefix(arn+":", own+":") {
				seen[r] = true
				all = append(all, t.codeHash(r, seen))
			}
		}
	}
	return all
}

func (t *translator) isFunction(r *resource) bool {
	k := t.kinds[r.typeName]
	return k != nil && k.becomes == "function"
}

// codeHash identifies a function's handler and code. Unlike location it needs no local files, because the owner may have skipped the function.
func (t *translator) codeHash(r *resource, seen map[*resource]bool) string {
	tmpl := r.template
	handler := r.property("Handler").peek()
	global := tmpl.evaluate(tmpl.top.child("Globals").child("Function").child("CodeUri"))
	code := cmp.Or(r.property("InlineCode"), r.property("CodeUri"), r.property("Code"), global)
	key := path.Base(cmp.Or(code.child("S3Key"), code.child("Key")).peek())
	names := []string{r.metadata("aws:asset:path").peek(), code.peek()}
	if code == nil {
		names = append(names, ".")
	} else if key != "." {
		names = append(names, key, tmpl.artifact(key))
	}
	for _, name := range names {
		if local := path.Join(path.Dir(tmpl.file), name); name != "" && t.exists(local) {
			return shortHash(handler, t.hashFiles(r, local))
		}
	}
	values := valuesOf(code, seen) // the code itself, or its place in S3
	slices.Sort(values)
	return shortHash(append(values, handler)...)
}

// edgeSource matches the files of the languages that Lambda@Edge has. Others, such as covey.yaml with the waiver, must not count.
var edgeSource = regexp.MustCompile(`\.([cm]?[jt]s|py|json)$`)

// hashFiles identifies a zip, or the sources in a folder. It leaves out installed packages and hidden folders, which differ between machines.
func (t *translator) hashFiles(r *resource, root string) string {
	sum := sha256.New()
	err := fs.WalkDir(t.Project, root, func(name string, entry fs.DirEntry, err error) error {
		switch inside := name != root; {
		case err != nil:
			return err
		case inside && entry.IsDir() && (entry.Name() == "node_modules" || strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case entry.IsDir(), inside && !edgeSource.MatchString(name):
			return nil
		}
		if info, err := fs.Stat(t.Project, name); err != nil || !info.Mode().IsRegular() { // opening a pipe would block
			return err
		}
		f, err := t.Project.Open(name)
		if err != nil {
			return err
		}
		defer f.Close() // read-only
		size, err := io.Copy(sum, f)
		fmt.Fprintln(sum, strings.TrimPrefix(name, root), size)
		return err
	})
	if err != nil {
		t.refuse(r.raw, "read the code of this edge function: %v; make it readable", err)
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// howToWaive returns the advice for some results of unwaived.
func howToWaive(names []string) string {
	return "(to do without that, run covey import --waive " + strings.Join(names, " --waive ") + ")"
}

// refuseWaiver reports a waiver that matches no setting. Going on would close routes that are public now.
func (t *translator) refuseWaiver(stack, name string, waived []string) {
	var current []string
	for key := range t.used {
		sameResource := key.stack == stack && key.kind == waiveInput && waivedResource(key.name) == waivedResource(name)
		if sameResource && !slices.Contains(waived, key.name) {
			current = append(current, key.name)
		}
	}
	if current == nil {
		t.note(Refused, nil, "the stack %s has no setting for the waiver %s; check its spelling, or remove it from covey.yaml", stack, name)
		return
	}
	slices.Sort(current)
	t.note(Refused, nil, "the waiver %s matches nothing in the stack %s, because a waiver covers one setting with one value; "+
		"remove it from covey.yaml, or check what may protect %s now %s", name, stack, waivedResource(name), howToWaive(current))
}

// waivedResource returns the logical ID in a waiver.
func waivedResource(name string) string {
	id, _, _ := strings.Cut(name, ".")
	return id
}
