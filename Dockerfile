# An image for trying and testing krg, with all packages installed and the TypeScript built. This image is
# untested: no Docker engine was available to its authors. See docs/development/testing.md.
#
#   docker build -t krg .
#   docker run --rm -it krg                          # the demo, with rootless agents
#   docker run --rm -it --privileged krg             # the demo, with native processes
#   docker run --rm --init --privileged -v /run -v /tmp -v /var/tmp krg npm test
FROM node:26-trixie

# Tests run commands as other users, who must be able to read the checkout.
WORKDIR /srv/krg
COPY . .

# A build has no privileges, so scripts/setup would install nothing for native processes. Install the packages
# and build native/ here. CRIU is tested against the running kernel, so setup obtains CRIU when a privileged
# container starts.
RUN chmod -R a+rX . \
  && apt-get update \
  && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
    $(bash -c '. scripts/lib/packages.sh && echo "$wanted_packages"') less man-db \
  && scripts/setup-test \
  && scripts/setup \
  && scripts/build

CMD ["npm", "run", "demo"]
