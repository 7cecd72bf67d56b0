// Command image writes the container image as an OCI layout, without a daemon:
//
//	image DOCKERFILE VERSION STAGES LAYOUT
//
// It interprets the Dockerfile's last stage, so the Dockerfile alone defines the image's files and
// settings. STAGES has a directory for each architecture, which stands in for the stage "build".
// packaging/release prepares those. This is a separate module, to keep its dependencies out of the
// server's.
package main
