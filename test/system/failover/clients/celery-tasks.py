from calls import key, password, perform, role, write_forever
from celery import Celery, __version__

# The recipe goes here.
app.conf.task_default_queue = key
task = app.task(name='perform')(perform)
if role == 'worker':
    app.worker_main(['--quiet', 'worker', '--concurrency=4'])
else:
    write_forever(__version__, task.delay)
