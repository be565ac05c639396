from celery import Celery
from jobs import fill, mode, payload, perform, port

app = Celery('tasks', broker=f'redis://127.0.0.1:{port}')
task = app.task(name='perform', ignore_result=True)(perform)
if mode == 'fill':
    fill(lambda id: task.delay(id, payload))
else:
    app.worker_main(['--quiet', 'worker', '--concurrency=4', '--loglevel=ERROR'])
