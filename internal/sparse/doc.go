// Package sparse returns parts of a file to the file system, without changing the file's size.
package sparse
