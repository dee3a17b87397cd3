package executor

// This file protects the instances that have written a database file. Covey has no volumes, so that data ends with its instance.

// Database returns the name of a database file that would be lost with a version's instances on this node, or "".
// It ignores those that match the patterns in temporary. It blocks while it searches their files.
func (e *Executor) Database(key Key, temporary []string) string {
	p := (*e.pools.Load())[key]
	if p == nil {
		return ""
	}
	for _, in := range p.inService() {
		if !in.keepsFiles() {
			continue
		}
		if name := in.writtenExcept(temporary).DatabaseName; name != "" {
			return name
		}
	}
	return ""
}

// keepsFiles reports whether a later call can expect the files of an earlier one. A job cannot, and neither can a program that runs once for each call.
func (in *instance) keepsFiles() bool { return !in.spec.Job && !in.spec.traits().ProcessPerCall() }

// knownDatabase returns the path of the database that the latest search has found, or "".
func (in *instance) knownDatabase() string {
	if path := in.database.Load(); path != nil {
		return *path
	}
	return ""
}

// holdsData reports whether the instance must stay although it is idle. That ends once another version has replaced its own.
func (in *instance) holdsData() bool {
	return in.knownDatabase() != "" && in.keepsFiles() && !in.p.replaced.Load()
}
