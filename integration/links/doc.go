// Package links finds dead links in Markdown files. Its test checks the repository, and
// integration/packages uses it to check the installed manual.
package links
