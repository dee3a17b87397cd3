package typed

import "slices"

// DroppedIndexes compares two valid values of a table's setting indexes. It describes each index that would no
// longer answer its queries, as in "index byBuyer".
func DroppedIndexes(before, after string) (dropped []string) {
	var kept Definition
	kept.Indexes, _ = ParseIndexes(after)
	old, _ := ParseIndexes(before)
	for _, was := range old {
		if is := kept.Index(was.Name); is == nil {
			dropped = append(dropped, "index "+was.Name)
		} else if !standsIn(*is, was) {
			dropped = append(dropped, "the definition "+was.String()+" of index "+was.Name)
		}
	}
	return dropped
}

// standsIn reports whether an index answers all queries of an earlier one, with all their attributes.
func standsIn(is, was Index) bool {
	lost := func(attribute string) bool { return !slices.Contains(is.Include, attribute) }
	narrower := is.Include != nil && (was.Include == nil || slices.ContainsFunc(was.Include, lost))
	return slices.Equal(is.Key, was.Key) && is.Local == was.Local && !narrower
}
