# In a clone: docker build --tag epaxos --file deploy/Dockerfile .
FROM node:26.15.1-trixie-slim AS node

FROM node AS package
WORKDIR /package
COPY package.json package-lock.json ./
COPY package.json package-lock.json /opt/epaxos/
RUN npm ci --no-audit --no-fund --ignore-scripts \
  && npm ci --no-audit --no-fund --ignore-scripts --omit=dev --prefix /opt/epaxos
COPY . .
RUN npm pack --silent && tar --extract --file epaxos-*.tgz --strip-components 1 --directory /opt/epaxos
# Remove the native binaries for other platforms and other Node.js versions.
RUN find /opt/epaxos -name '*.node' ! -name '*.napi.glibc.node' -delete

# Remove the build tools. A layer cannot shrink the layers below it, so the final stage copies what remains.
FROM node AS system
RUN rm -r /usr/local/include /usr/local/lib/node_modules /usr/local/share /opt/yarn*

FROM scratch
COPY --from=system / /
COPY --from=package /opt/epaxos /opt/epaxos
RUN mkdir /data && chown node:node /data && ln -s /opt/epaxos/dist/cli/main.js /usr/local/bin/epaxos
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# One malloc arena for all threads saves about 20 MB.
ENV MALLOC_ARENA_MAX=1
# The replica listens on all interfaces, because the IP address of a running container can change.
ENV EPAXOS_DATA=/data EPAXOS_LISTEN=0.0.0.0:7100 EPAXOS_CLIENT=0.0.0.0:7000 EPAXOS_URL=http://127.0.0.1:7000
USER node
VOLUME /data
EXPOSE 7000 7100
# Healthy means that the replica is serving clients. It runs as PID 1 and handles signals, so --init is not needed.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch(`${process.env.EPAXOS_URL}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]
ENTRYPOINT ["epaxos"]
