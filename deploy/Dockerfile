# In a clone:              docker build --tag epaxos --file deploy/Dockerfile .
# Beside a packed tarball: docker build --tag epaxos .     (this file and epaxos-0.2.0.tgz in one directory)
FROM node:24.22.1-trixie-slim@sha256:43b9ba1142b8dcf33fa8f922ca1be85714adc444e0586c7cf7726daaeabc1bea AS node

FROM node AS package
WORKDIR /package
COPY . .
RUN if [ -e package.json ]; then npm ci && npm pack; fi
RUN npm install --no-audit --no-fund --prefix /opt/epaxos ./epaxos-*.tgz
# Remove the native binaries for other platforms and other Node.js versions.
RUN find /opt/epaxos -name '*.node' ! -name '*.napi.glibc.node' -delete

# Remove the build tools. A layer cannot shrink the layers below it, so the final stage copies what remains.
FROM node AS system
RUN rm -r /usr/local/include /usr/local/lib/node_modules /usr/local/share /opt/yarn*

FROM scratch
COPY --from=system / /
COPY --from=package /opt/epaxos /opt/epaxos
RUN mkdir /data && chown node:node /data
ENV PATH=/opt/epaxos/node_modules/.bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV EPAXOS_DATA=/data EPAXOS_CLIENT=0.0.0.0:7000 EPAXOS_URL=http://127.0.0.1:7000
USER node
VOLUME /data
EXPOSE 7000 7100
# Healthy means that the replica is serving clients. It runs as PID 1 and handles signals, so --init is not needed.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch(`${process.env.EPAXOS_URL}/readyz`).then(({ ok }) => process.exit(ok ? 0 : 1))"]
ENTRYPOINT ["epaxos"]
