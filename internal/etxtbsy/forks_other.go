//go:build !linux

package etxtbsy

func awaitWriters(string) {}
